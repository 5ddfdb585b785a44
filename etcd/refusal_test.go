package etcd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pawlock/pawl/driver"
)

// busyAfterWrite passes the next write to the function first, instead of sending it. After that, the
// server rejects all requests except reads with "too many requests". With noReads it rejects reads
// too.
func (r *rig) busyAfterWrite(noReads bool, first func(send func() error) error) {
	var began atomic.Bool
	r.intercept(func(_ context.Context, req, _ any, send func() error) error {
		_, txn := req.(*pb.TxnRequest)
		_, get := req.(*pb.RangeRequest)
		switch {
		case writes(req) && began.CompareAndSwap(false, true):
			return first(send)
		case began.Load() && (noReads || writes(req) || !txn && !get):
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
		return send()
	})
}

func sendTwice(send func() error) error { return errors.Join(send(), send()) }

func refuseCopy(send func() error) error {
	_ = send()
	return rpctypes.ErrGRPCRequestTooManyRequests
}

func (r *rig) wantNoRefusal(err error) {
	r.t.Helper()
	if errors.Is(err, driver.ErrRefused) {
		r.t.Errorf("got %v, want no refusal of a call that has changed the line", err)
	}
}

func TestACallThatHasChangedTheLineIsNotRefused(t *testing.T) {
	try := func(first func(func() error) error) func(r, o *rig) {
		return func(r, o *rig) {
			c := r.try("k")
			r.busyAfterWrite(false, first)
			if _, err := r.Acquire(r.t.Context(), c); o.stored(c) != nil {
				r.wantNoRefusal(err)
			} else {
				r.t.Errorf("got %v and no key, want the key of the first copy", err)
			}
		}
	}
	cases(t, map[string]func(r, o *rig){
		"a try that is sent twice":    try(sendTwice),
		"a try whose copy is refused": try(refuseCopy),
		"a try whose copy is refused, and the read after it": func(r, _ *rig) {
			r.busyAfterWrite(true, refuseCopy)
			_, err := r.Acquire(r.t.Context(), r.try("k"))
			r.wantNoRefusal(err)
		},
		"a waiter whose copy is refused": func(r, o *rig) {
			o.take(o.claim("k"))
			c := r.claim("k")
			c.Floor = 1 // so that the Acquire reads the queue first
			r.busyAfterWrite(false, refuseCopy)
			_, err := r.Acquire(r.t.Context(), c)
			r.wantNoRefusal(err)
		},
		"a release that reads first": func(r, _ *rig) {
			c := r.take(r.claim("k"))
			c.Grant.Ref = ""
			r.busyAfterWrite(false, refuseCopy)
			r.wantNoRefusal(r.Release(r.t.Context(), c))
		},
		"a release that reads again": func(r, _ *rig) {
			c := r.take(r.claim("k"))
			c.Grant.Ref = ""
			r.busyAfterWrite(true, sendTwice)
			r.wantNoRefusal(r.Release(r.t.Context(), c))
		},
		"a force that reads again": func(r, o *rig) {
			c := o.take(o.claim("k"))
			r.busyAfterWrite(true, func(send func() error) error {
				_ = send()
				return rpctypes.ErrGRPCLeaseNotFound
			})
			r.wantNoRefusal(r.Revoke(r.t.Context(), c.Key, c.ID, driver.Notice{Force: true}))
		},
	})
}

func TestACallThatABusyServerRefusesSaysSo(t *testing.T) {
	refuse := func(func() error) error { return rpctypes.ErrGRPCRequestTooManyRequests }
	cases(t, map[string]func(r, o *rig){
		"a try": func(r, _ *rig) {
			r.busyAfterWrite(false, refuse)
			r.wantRefusal(r.try("k"))
		},
		"a release that reads first": func(r, _ *rig) {
			c := r.take(r.claim("k"))
			c.Grant.Ref = ""
			r.busyAfterWrite(false, refuse)
			if err := r.Release(r.t.Context(), c); !errors.Is(err, driver.ErrRefused) {
				r.t.Errorf("got %v, want ErrRefused", err)
			}
		},
	})
}

// If the key can't be read after a rejected write, the outcome is unknown. A withdrawal then cleans
// up.
func TestAnUnconfirmedRejectionIsAnUnknownOutcome(t *testing.T) {
	r := newRig(t)
	c := r.try("k")
	r.busyAfterWrite(true, func(func() error) error { return rpctypes.ErrGRPCRequestTooManyRequests })
	_, err := r.Acquire(t.Context(), c)
	if err == nil || errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrHeld) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
	r.intercept(nil)
	r.release(c)
	r.nothingLeft()
}
