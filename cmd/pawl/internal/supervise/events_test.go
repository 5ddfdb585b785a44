package supervise

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

// If the reader falls far behind, the newest events are dropped. The events that it does read have no
// gap in their sequence numbers.
func TestEventsOfAReaderWhoIsFarBehind(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	e := NewEvents("k", w)
	const many = 2 * eventsKept
	for range many {
		e.emit(event{Event: "renewed"})
	}
	e.Close(time.Millisecond)        // returns although nobody reads
	e.emit(event{Event: "released"}) // is dropped
	go func() {
		<-e.ended
		w.Close()
	}()
	var got []int
	for d := json.NewDecoder(r); ; {
		var v event
		if d.Decode(&v) != nil {
			break
		}
		got = append(got, v.Seq)
	}
	if len(got) < eventsKept || len(got) >= many {
		t.Errorf("got %d events, want at least the %d that are kept", len(got), eventsKept)
	}
	for i, seq := range got {
		if seq != i+1 {
			t.Fatalf("got number %d in place %d, want no gap", seq, i+1)
		}
	}
}
