package pace

import (
	"testing"
	"time"
)

func TestNoSharePassesOnAThrottledKey(t *testing.T) {
	p, now := New(), time.Now()
	before := p.InOrder(now, Key{}, Head{})
	p.Throttle(now, Throttles, false)
	if after := p.InOrder(now, Key{}, Head{}); before || !after {
		t.Errorf("got in order = %v and then %v, want false and then true", before, after)
	}
}

func TestQueuedSharesMakeWayForALateHolder(t *testing.T) {
	p, now := &policy{traffic: traffic{rate: 20}}, time.Now()
	k := Key{Others: []Hold{{Left: 5 * time.Second, TTL: 10 * time.Second}}}
	before, _ := p.restLeft(now, k)
	if !p.InOrder(now, k, Head{}) {
		t.Error("shares still pass")
	}
	if after, _ := p.restLeft(now, k); before != 500*time.Millisecond || after != 750*time.Millisecond {
		t.Errorf("got rests of %v and then %v, want 500ms and then 750ms", before, after)
	}
}
