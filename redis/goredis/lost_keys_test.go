package goredis_test

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// An eviction or a DEL may take only some keys. After the loss of any set of a lock's
// keys, whichever request comes first, no script fails and all waiters are served.
func TestWaitersSurviveTheLossOfAnyKeys(t *testing.T) {
	t.Parallel()
	server := newScriptedKey(t)
	for _, capacity := range []int{1, 2} {
		holder := sizedClaim{"holder", 1, capacity}
		writer, second, third := sizedClaim{"writer", capacity, capacity}, sizedClaim{"second", 1, capacity}, sizedClaim{"third", 1, capacity}
		requests := map[string]func(k *scriptedKey, token any){
			"the holder retries":  func(k *scriptedKey, _ any) { k.acquire(holder) },
			"the holder renews":   func(k *scriptedKey, token any) { k.call("renew", scriptKeys[:5], holder.id, token, 60_000, token) },
			"the holder releases": func(k *scriptedKey, token any) { k.run("release", holder.id, token, 0) },
			"a minimum hold":      func(k *scriptedKey, token any) { k.run("release", holder.id, token, 60_000) },
			"a forced release":    func(k *scriptedKey, _ any) { k.run("revoke", holder.id, "f", "by", "why") },
			"a waiter retries":    func(k *scriptedKey, _ any) { k.acquire(second) },
			"a waiter withdraws":  func(k *scriptedKey, _ any) { k.release(second) },
			"an inspection":       func(k *scriptedKey, _ any) { k.run("inspect", 10) },
		}
		for name, request := range requests {
			for _, lost := range nonEmptySubsets(scriptKeys[:5]) {
				t.Run(fmt.Sprintf("capacity %d/%s/without %v", capacity, name, lost), func(t *testing.T) {
					k := *server
					k.t = t
					k.delete(scriptKeys[:5]...)
					grant, _ := k.acquire(holder)
					waiters := k.serve([]sizedClaim{writer, second, third})
					k.delete(lost...)
					request(&k, grant[2])
					waiters = k.serve(waiters)

					k.delete("lock") // as when the holder expires
					if left := k.serve(k.serve(waiters)); len(left) > 0 {
						t.Errorf("got %v still waiting for a free key, want them granted", left)
					}
				})
			}
		}
	}
}

// The set of shares still lists a claim whose record was lost, and that has since become a waiter.
func TestAShareWithoutItsRecordFreesNoUnits(t *testing.T) {
	t.Parallel()
	k := newScriptedKey(t)
	forgotten := sizedClaim{"forgotten", 1, 2}
	k.acquire(forgotten)
	k.delete("claims")
	k.now = k.now.Add(40 * time.Minute)
	k.acquire(sizedClaim{"first", 1, 2})
	k.acquire(sizedClaim{"second", 1, 2})
	k.acquire(forgotten)
	k.now = k.now.Add(40 * time.Minute) // only the old share has expired
	if _, granted := k.acquire(sizedClaim{"third", 1, 2}); granted {
		t.Error("got a third holder, want at most two")
	}
	if reply, granted := k.acquire(forgotten); granted || reply[2] != int64(1) {
		t.Errorf("got %v, want the waiter to keep the first place", reply)
	}
}

// serve lets each waiter ask once, and release if it is granted. It returns those that still wait.
func (k *scriptedKey) serve(waiters []sizedClaim) []sizedClaim {
	return slices.DeleteFunc(waiters, func(c sizedClaim) bool {
		reply, granted := k.acquire(c)
		if granted {
			k.release(c)
		} else if reply[0] != int64(blocked) || reply[2] == int64(0) {
			k.t.Fatalf("%v: got %v, want a grant or a place in the queue", c, reply)
		}
		return granted
	})
}

func (k *scriptedKey) delete(keys ...string) {
	if err := k.rdb.Del(k.t.Context(), keys...).Err(); err != nil {
		k.t.Fatal(err)
	}
}

func nonEmptySubsets(names []string) [][]string {
	subsets := [][]string{nil}
	for _, name := range names {
		for _, without := range subsets {
			subsets = append(subsets, append(slices.Clone(without), name))
		}
	}
	return subsets[1:]
}
