package serve

import (
	"encoding/json"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestAFullServerRejectsOnlyStreamsAndWaits(t *testing.T) {
	h, err := New(memory.New(nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	h.streams.Store(maxStreams)
	h.waiters.Store(maxWaiters)
	w := httptest.NewRecorder()
	h.events(w, httptest.NewRequest("GET", "/", nil), user{})
	got := []int{w.Code, h.acquire(t.Context(), user{}, acquireIn{Key: "k", Wait: 1}).status, h.acquire(t.Context(), user{}, acquireIn{Key: "k"}).status, int(h.streams.Load()), int(h.waiters.Load())}
	if want := []int{503, 503, 200, maxStreams, maxWaiters}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPartsOfTheEncodedList(t *testing.T) {
	s := &snapshot{claims: []claim{{Key: "a"}, {Key: "b"}, {Key: "b/ü"}, {Key: "d"}}}
	s.encode()
	for prefix, want := range map[string][]claim{"": s.claims, "b": s.claims[1:3], "c": nil, "d": s.claims[3:], "e": nil} {
		var got []claim
		if err := json.Unmarshal([]byte("["+string(s.with(prefix).encoded())+"]"), &got); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %v, %v, want %v", prefix, got, err, want)
		}
	}
}

func TestViewersThatHangPassTheirTurnOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, began := newLister(nil), time.Now()
		s := &snapshot{claims: make([]claim, 1000)}
		s.encode()
		for range maxTurns {
			defer h.turn(view{s})()
		}
		for range 100 {
			h.turn(view{s})()
		}
		if waited := time.Since(began); waited != turnTime {
			t.Errorf("the others waited for %v, want %v", waited, turnTime)
		}
	})
}
