package redis

import (
	"context"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// A slot counter stands in for the fences that releases have shortened. Each hash slot has one,
// because a script of a cluster can't leave its slot. Three rules keep tokens rising:
//
//   - The counter never falls, and ends a day after the server's clock has passed it.
//   - A release shortens a fence only if the counter has reached its token.
//   - A key without a fence gets a token above the counter.

// withCounter sends a request of the claim id with the slot counter in its keys. If an ACL or
// a proxy refuses that key, the request goes without it, and its fence keeps the day.
//
// The refusal of an ACL counts for a minute. That of a proxy counts only for this request, because
// it may take the counters of other keys, and their tokens may depend on them.
func (b *backend) withCounter(ctx context.Context, on Evaluator, id string, k keys, send func(keys) error) error {
	if at := b.hidden.Load(); ofQuorum(id) || at != nil && time.Since(*at) < checkLife {
		return send(k)
	}
	counted := k
	counted.counter = b.names.counter(k.lock)
	first := send(counted)
	if !b.refusesKeys(ctx, on, counted, first) {
		return first
	}
	err := send(k)
	if deniedAtOnce(first) && (err == nil || errors.Is(err, driver.ErrHeld)) {
		b.hidden.Store(new(time.Now()))
	}
	return err
}

// refusesKeys reports whether err says that a script has not begun because of its keys k.
func (b *backend) refusesKeys(ctx context.Context, on Evaluator, k keys, err error) bool {
	switch code := failure.Code(err); {
	case code == "":
		return false
	case code == "CROSSSLOT", deniedAtOnce(err):
		return true
	case errors.Is(err, driver.ErrRefused), driver.Final(err):
		return false
	}
	// Each proxy has its own words for keys of different shards. A passing fault must not hide
	// the counter, so a harmless script has to work without that key, and then fail with it.
	if _, err := b.evaluate(ctx, on, factsScript, keys{fence: k.fence}, ""); err != nil {
		return false
	}
	_, again := b.evaluate(ctx, on, factsScript, keys{fence: k.fence, counter: k.counter}, "")
	return failure.Code(again) == failure.Code(err)
}

// counter returns the name of the slot counter for lock. It is the name of the fence of a lock
// that can't exist, so an ACL for the prefix covers it. Four letters put it into the slot of lock.
func (n names) counter(lock string) string {
	if start, end, ok := hashTag(lock); ok && end < len(n.prefix) {
		return derived + "fence:" + n.prefix + "%"
	} else if ok {
		lock = lock[start:end]
	}
	// The checksum is linear. So each bit of the slot has a fixed change of the letters, four
	// bits in each, that flips this bit and no other.
	flips := [...]uint16{0x1afa, 0x06ed, 0x277b, 0x110c, 0x2a91, 0x39c0, 0x1f63, 0x277f, 0x1104, 0x2208, 0x1bea, 0x04cd, 0x233b, 0x198c}
	wrong := crc16(0, lock) ^ crc16(crc16(0, n.prefix), "%@@@@")
	var x uint16
	for bit, flip := range flips {
		x ^= flip * (wrong >> bit & 1)
	}
	letters := [...]byte{'@' | byte(x>>12), '@' | byte(x>>8&15), '@' | byte(x>>4&15), '@' | byte(x&15)}
	return derived + "fence:{" + n.prefix + "%" + string(letters[:]) + "}"
}

// crc16 continues the checksum of Redis Cluster. Its lowest 14 bits are the hash slot.
func crc16(sum uint16, s string) uint16 {
	for i := range len(s) {
		x := sum>>8 ^ uint16(s[i])
		x ^= x >> 4
		sum = sum<<8 ^ x<<12 ^ x<<5 ^ x
	}
	return sum
}
