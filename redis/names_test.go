package redis_test

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl/redis"
)

func TestNames(t *testing.T) {
	for _, test := range []struct {
		name, prefix, key, lock, line string
	}{
		{"plain key", "lock:", "invoice/42", "lock:invoice/42", "pawl.line:{lock:invoice/42}"},
		{"hash tag", "lock:", "{job}:a", "lock:{job}:a", "pawl.line:lock:{job}:a"},
		{"special characters after a hash tag", "lock:", "a{job}b}c%", "lock:a{job}b%7Dc%25", "pawl.line:lock:a{job}b%7Dc%25"},
		{"empty hash tag", "lock:", "{}{job}", "lock:{%7D{job%7D", "pawl.line:{lock:{%7D{job%7D}"},
		{"closing brace before a hash tag", "lock:", "a}b{c}", "lock:a%7Db{c}", "pawl.line:lock:a%7Db{c}"},
		{"percent sign", "lock:", "100%", "lock:100%25", "pawl.line:{lock:100%25}"},
		{"key looks escaped", "lock:", "%7D", "lock:%257D", "pawl.line:{lock:%257D}"},
		{"unclosed brace", "lock:", "a{b", "lock:a{b", "pawl.line:{lock:a{b}"},
		{"hash tag in the prefix", "{app}:", "x{y}", "{app}:x{y%7D", "pawl.line:{app}:x{y%7D"},
	} {
		t.Run(test.name, func(t *testing.T) {
			names := redis.Names(test.prefix, test.key)
			if names[0] != test.lock || names[1] != test.line {
				t.Errorf("Names(%q, %q): got %q and %q, want %q and %q", test.prefix, test.key, names[0], names[1], test.lock, test.line)
			}
			if key, ok := redis.KeyOfLine(test.prefix, test.line); key != test.key || !ok {
				t.Errorf("KeyOfLine(%q): got %q and %t, want %q", test.line, key, ok, test.key)
			}
			if key, ok := redis.KeyOfLine("other:", test.line); ok {
				t.Errorf("KeyOfLine(%q) with another prefix: got %q, want none", test.line, key)
			}
		})
	}
}

func TestPatternIsLiteralUpToWhatMayBeEscaped(t *testing.T) {
	for _, test := range []struct {
		name, prefix, key, want string
	}{
		{"all keys", "lock:", "", `lock:*`},
		{"glob characters", "lock:", `a*b?[c]\d`, `lock:a\*b\?\[c\]\\d*`},
		{"brace", "lock:", "a{b}", `lock:a*`},
		{"glob in the prefix and percent sign in the key", "l*ck:", "100%", `l\*ck:100*`},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := redis.Pattern(test.prefix, test.key); got != test.want {
				t.Errorf("Pattern(%q, %q): got %q, want %q", test.prefix, test.key, got, test.want)
			}
		})
	}
}

// FuzzNames checks two properties. A lock's name decodes to its key, so distinct keys are distinct
// locks. All Redis keys of a lock are in one hash slot, so one script may access them.
func FuzzNames(f *testing.F) {
	for _, key := range []string{"k", "{}", "}{", "{a}", "{a}{b}}", "%", "%7D", "%257D", "}%{", "a\x00b", "é {ü} ", "{{}}", "{}}", "lock:", "{%7D"} {
		f.Add(key, false)
		f.Add(key, true)
	}
	f.Fuzz(func(t *testing.T, key string, tagged bool) {
		prefix := "lock:"
		if tagged {
			prefix = "{app}:"
		}
		if key == "" {
			return
		}
		names := redis.Names(prefix, key)
		if got, ok := redis.KeyOf(prefix, names[0]); got != key || !ok {
			t.Errorf("the name of %q is %q, which reads %q, %v", key, names[0], got, ok)
		}
		if !strings.HasPrefix(names[0], prefix) {
			t.Errorf("the name of %q is %q, want one with the prefix %q", key, names[0], prefix)
		}
		seen := make(map[string]bool)
		for _, name := range names {
			if slot(name) != slot(names[0]) {
				t.Errorf("%q is in slot %d, %q in slot %d", names[0], slot(names[0]), name, slot(name))
			}
			seen[name] = true
		}
		if len(seen) != 5 {
			t.Errorf("the names of %q are %q, want five", key, names)
		}
	})
}

// FuzzKeyOf decodes names that other programs may have created. A name that decodes to a key must be
// exactly the name of that key.
func FuzzKeyOf(f *testing.F) {
	for _, name := range []string{"lock:k", "lock:", "lock:%", "lock:%7d", "lock:{a}%7D", "lock:{a%7D", "other"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if key, ok := redis.KeyOf("lock:", name); ok && redis.Names("lock:", key)[0] != name {
			t.Errorf("%q reads %q, whose name is %q", name, key, redis.Names("lock:", key)[0])
		}
	})
}

// slot returns the hash slot of a Redis key, as the Redis Cluster specification defines it.
func slot(name string) uint16 {
	if m := regexp.MustCompile(`(?s)^[^{]*\{([^}]+)\}`).FindStringSubmatch(name); m != nil {
		name = m[1]
	}
	var crc uint16
	for i := range len(name) {
		crc ^= uint16(name[i]) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
	}
	return crc % 16384
}

func TestEachSlotHasOneCounter(t *testing.T) {
	for _, prefix := range []string{"lock:", "é%", "a{app}:"} {
		counters, slots := make(map[string]bool), make(map[uint16]bool)
		for i := range 2000 {
			n := strconv.Itoa(i)
			key := [...]string{n, "a{" + n + "}b", "{}%" + n}[i%3]
			counter, lock := redis.CounterOf(prefix, key), redis.Names(prefix, key)[0]
			if slot(counter) != slot(lock) {
				t.Fatalf("%q: got the counter %q in slot %d, want slot %d", lock, counter, slot(counter), slot(lock))
			}
			counters[counter], slots[slot(lock)] = true, true
		}
		if len(counters) != len(slots) {
			t.Errorf("prefix %q: got %d counters, want %d", prefix, len(counters), len(slots))
		}
	}
	if got, want := redis.CounterOf("lock:", "k"), "pawl.fence:{lock:%@CIE}"; got != want {
		t.Errorf("got %q, want %q, as all other clients have it", got, want)
	}
}

func TestSlotIsThatOfRedisCluster(t *testing.T) {
	for _, test := range []struct {
		name, key string
		want      uint16
	}{
		{"check value of CRC16", "123456789", 0x31c3 % 16384},
		{"hash tag", "lock:{job}:a", 2906},
		{"another key with that hash tag", "lock:{job}:b", 2906},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := slot(test.key); got != test.want {
				t.Errorf("slot(%q): got %d, want %d", test.key, got, test.want)
			}
		})
	}
}
