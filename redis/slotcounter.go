package redis

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/redisname"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// A slot counter replaces the per-lock fence keys, which hold the last tokens, once a short
// retention has let them expire. Each hash slot has its own, because a script in a cluster can
// access only one slot. Three rules keep tokens increasing:
//
//   - The counter never decreases, and expires a day after the server's clock has passed its value.
//   - A release shortens the TTL of a fence key only if the counter has reached that key's token.
//   - A lock without a fence key gets a token above the counter.

// withCounter sends a request for the claim id, with the slot counter added to its keys. If an ACL
// or a proxy rejects that key, the request is sent again without it, and the lock's last token is
// kept for the full day.
func (b *backend) withCounter(ctx context.Context, on Evaluator, id string, k keys, send func(keys) error) error {
	switch deniedAt := b.hidden.Load(); {
	case ofQuorum(id), // Redlock has no short retention
		deniedAt != nil && time.Since(*deniedAt) < checkLife: // an ACL has rejected a counter in the last minute
		return send(k)
	}

	counted := k
	counted.counter = b.names.counter(k.lock)
	first := send(counted)
	if !b.refusesKeys(ctx, on, counted, first) {
		return first
	}

	err := send(k)
	worksWithoutCounter := err == nil || errors.Is(err, driver.ErrHeld)
	// Remember only an ACL's rejection. A proxy may accept the counters of other locks, and those
	// locks may need them to keep their tokens increasing.
	if deniedAtOnce(first) && worksWithoutCounter {
		b.hidden.Store(new(time.Now()))
	}
	return err
}

// refusesKeys reports whether err means that a script was rejected before it ran, because of its
// keys k.
func (b *backend) refusesKeys(ctx context.Context, on Evaluator, k keys, err error) bool {
	switch code := failure.Code(err); {
	case code == "":
		return false
	case code == "CROSSSLOT", deniedAtOnce(err):
		return true
	case errors.Is(err, driver.ErrRefused), driver.Final(err):
		return false
	}
	// Proxies have no standard error for keys on different shards. A transient failure must not
	// make us skip the counter, so check that a harmless script succeeds without the counter key,
	// and then fails with it.
	if _, err := b.evaluate(ctx, on, factsScript, keys{fence: k.fence}, ""); err != nil {
		return false
	}
	_, again := b.evaluate(ctx, on, factsScript, keys{fence: k.fence, counter: k.counter}, "")
	return failure.Code(again) == failure.Code(err)
}

// counter returns the name of the slot counter for lock. It has the form of a fence key, so that an
// ACL for the prefix covers it.
func (n names) counter(lock string) string {
	if start, end, ok := redisname.HashTag(lock); ok {
		lock = lock[start:end]
	}
	return n.inSlot("fence:", crc16(0, lock))
}

// inSlot returns the name of a key that belongs to no lock. The name has two properties:
//   - It contains an unescaped "%", so that it can't collide with a key of a real lock.
//   - It hashes to slot, through a four-letter suffix that is computed here. If the prefix has a hash
//     tag, it hashes to the slot of all locks instead.
func (n names) inSlot(kind string, slot uint16) string {
	if n.oneSlot() {
		return derived + kind + n.prefix + "%"
	}
	// CRC16 is linear, so for each bit of the slot there is a fixed XOR mask on the suffix that
	// flips only that bit. Each mask covers the low four bits of the four letters.
	flips := [...]uint16{0x1afa, 0x06ed, 0x277b, 0x110c, 0x2a91, 0x39c0, 0x1f63, 0x277f, 0x1104, 0x2208, 0x1bea, 0x04cd, 0x233b, 0x198c}
	wrong := slot ^ crc16(crc16(0, n.prefix), "%@@@@")
	var x uint16
	for bit, flip := range flips {
		x ^= flip * (wrong >> bit & 1)
	}
	letters := [...]byte{'@' | byte(x>>12), '@' | byte(x>>8&15), '@' | byte(x>>4&15), '@' | byte(x&15)}
	return derived + kind + "{" + n.prefix + "%" + string(letters[:]) + "}"
}

// crc16 updates sum with s, using Redis Cluster's CRC16. The lowest 14 bits are the hash slot.
func crc16(sum uint16, s string) uint16 {
	for i := range len(s) {
		x := sum>>8 ^ uint16(s[i])
		x ^= x >> 4
		sum = sum<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return sum
}
