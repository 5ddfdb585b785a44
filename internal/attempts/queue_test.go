package attempts

import (
	"testing"
	"time"
)

func TestAPriorityCallerGoesBeforeSkippedCallers(t *testing.T) {
	q := queue{size: 1, keys: map[string]*key{}, took: time.Hour}
	first, second, front := &Turn{}, &Turn{}, &Turn{front: true}
	short := &Turn{needed: 2, timeout: 10 * time.Hour, deadline: time.Now().Add(3 * time.Hour)}
	q.add(first, "first")
	q.add(short, "short")
	q.add(second, "second")
	if q.remove(first); second.element != nil {
		t.Fatal("a caller with time for one of its two attempts was not passed over")
	}
	q.took = time.Second
	q.add(front, "front")
	if q.remove(second); front.element != nil {
		t.Fatal("the front still waits")
	}
	if q.remove(front); short.element != nil {
		t.Error("a caller that has time again still waits")
	}
}

func TestOnlyAResponseLowersTheMeanLatency(t *testing.T) {
	q := queue{took: time.Second}
	if q.measure(time.Millisecond, false); q.took != time.Second {
		t.Errorf("after an early deadline: got %v, want 1s", q.took)
	}
	if q.measure(time.Millisecond, true); q.took >= time.Second {
		t.Errorf("after a quick answer: got %v, want less than 1s", q.took)
	}
}
