package serve_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// A world is a simulated network with two servers. It delays each message for up to five seconds, and
// loses or duplicates some. Its randomness is seeded.
type world struct {
	servers [2]*serve.Handler
	mu      sync.Mutex
	rand    *rand.Rand // guarded by mu
}

// chance returns a random number from 0 to n-1.
func (w *world) chance(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rand.IntN(n)
}

// delay sleeps for a random time, which is usually short, and sometimes longer than a TTL.
func (w *world) delay() {
	most := 20
	if w.chance(10) == 0 {
		most = 5000
	}
	time.Sleep(time.Duration(w.chance(most)) * time.Millisecond)
}

// send sends a request to a random server, and waits for the response. After the timeout patience, it
// returns status 0.
func (w *world) send(path string, body object, patience time.Duration) (int, object) {
	answers := make(chan *httptest.ResponseRecorder, 2)
	copies := 1 + (w.chance(8)+1)/8
	for range copies {
		server, lost := w.servers[w.chance(2)], w.chance(8) == 0
		ctx, hangUp := context.WithCancel(context.Background())
		if w.chance(2) == 0 { // otherwise the request outlives the client, as it may behind a proxy
			time.AfterFunc(patience, hangUp)
		}
		go func() {
			defer hangUp()
			w.delay()
			a := httptest.NewRecorder()
			server.ServeHTTP(a, request("POST", path, body).WithContext(ctx))
			w.delay()
			if !lost {
				answers <- a
			}
		}()
	}
	select {
	case a := <-answers:
		var o object
		_ = json.Unmarshal(a.Body.Bytes(), &o)
		return a.Code, o
	case <-time.After(patience):
		return 0, nil
	}
}

// work locks key with id, as docs/guides/http.md tells clients to. Its clock is slow by half of what
// the servers allow for.
func (w *world) work(h *history.History, key, id string) {
	in := object{"key": key, "id": id, "ttl_ms": 2000, "wait_ms": w.chance(3) * 2000}
	counts := func(ms ...any) (d time.Duration) {
		for _, ms := range ms {
			d += millis(ms)
		}
		return d + d/200
	}
	var got object
	var sent time.Time
	for try, status := 0, 0; status != 200; try++ {
		sent = time.Now()
		status, got = w.send("/v1/acquire", in, 6*time.Second)
		if status == 410 || try == 5 {
			return
		}
	}
	end := sent.Add(counts(got["waited_ms"], got["left_ms"]))
	if !time.Now().Before(end) {
		return
	}
	c := driver.Claim{Key: key, ID: id, Weight: 1, Capacity: 1, Grant: driver.Grant{Token: uint64(got["token"].(float64)), Block: 1, TTL: end.Sub(sent)}}
	hold := h.Granted(c, sent, time.Now())
	for range w.chance(5) {
		time.Sleep(time.Duration(w.chance(700)) * time.Millisecond)
		if !time.Now().Before(end) {
			return
		}
		sent := time.Now()
		status, renewed := w.send("/v1/renew", object{"handle": got["handle"]}, time.Second)
		if status == 410 {
			h.Ended(hold, time.Now())
			return
		}
		if status == 200 && time.Now().Before(end) {
			end = sent.Add(counts(renewed["left_ms"]))
			h.Renewed(hold, sent, end.Sub(sent))
		}
	}
	h.Ended(hold, time.Now())
	w.send("/v1/release", object{"handle": got["handle"]}, time.Second)
}

func TestNoTwoClientsHoldALock(t *testing.T) {
	stores := map[string]func(*testing.T) [2]driver.Backend{
		"memory": func(*testing.T) [2]driver.Backend {
			s := new(memory.Store)
			return [2]driver.Backend{memory.New(s), memory.New(s)}
		},
		"quorum": func(t *testing.T) [2]driver.Backend {
			s := []*memory.Store{new(memory.Store), new(memory.Store), new(memory.Store)}
			return [2]driver.Backend{majority(t, s), majority(t, s)}
		},
	}
	for name, backends := range stores {
		t.Run(name, func(t *testing.T) {
			holds := 0
			for seed := range uint64(20) {
				synctest.Test(t, func(t *testing.T) {
					w := &world{rand: rand.New(rand.NewPCG(seed, 0))}
					for i, b := range backends(t) {
						w.servers[i] = newHandler(t, b, nil)
					}
					h := new(history.History)
					var clients sync.WaitGroup
					for client := range 6 {
						clients.Go(func() {
							for round := range 10 {
								id := fmt.Sprintf("%016x%08x%08x", seed, client, round)
								for key := range 2 { // the same id for both keys
									w.work(h, fmt.Sprint("key/", key), id)
								}
							}
						})
					}
					clients.Wait()
					time.Sleep(2 * time.Minute) // let the requests in flight finish
					for _, v := range h.Check() {
						t.Errorf("seed %d: %v", seed, v)
					}
					holds += h.Holds()
				})
			}
			if holds < 500 {
				t.Errorf("got %d holds, too few to prove anything", holds)
			}
		})
	}
}
