package etcd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
)

func TestCrowd(t *testing.T) {
	t.Parallel()
	addr := testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr
	const holders = 3
	// lineUp puts n claims on a key with a mirror, and counts the claims that servers send.
	lineUp := func(t *testing.T, n int) (*rig, []driver.Claim, *atomic.Int64) {
		read := new(atomic.Int64)
		r := &rig{t: t, ids: driver.NewIdentity("t"), backend: intercepted(t, addr, func(_ context.Context, reply any) error {
			txn, _ := reply.(*pb.TxnResponse)
			for _, op := range txn.GetResponses() {
				read.Add(int64(len(op.GetResponseRange().GetKvs())))
			}
			return nil
		})}
		r.share = never
		for range crowd {
			t.Cleanup(r.attend(t.Name()))
		}
		claims := make([]driver.Claim, n)
		for i := range claims {
			claims[i] = r.claim(t.Name())
			if claims[i].Capacity = holders; i < holders {
				claims[i] = r.take(claims[i])
			} else {
				r.refuse(claims[i], i-holders+1)
			}
		}
		return r, claims, read
	}
	serve := func(r *rig, claims []driver.Claim) {
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		for i := holders; i < len(claims); i++ {
			r.release(claims[i-holders])
			if err := r.Wait(ctx, claims[i], nil); err != nil {
				r.t.Fatal(err)
			}
			if claims[i] = r.take(claims[i]); claims[i].Grant.Token <= claims[i-1].Grant.Token {
				r.t.Errorf("token %d came after %d", claims[i].Grant.Token, claims[i-1].Grant.Token)
			}
		}
	}
	t.Run("nobody reads the queue", func(t *testing.T) {
		r, claims, read := lineUp(t, 60)
		for i, c := range claims[holders:] {
			r.refuse(c, i+1)
		}
		if serve(r, claims); read.Load() > 10 {
			t.Errorf("the servers sent %d claims, want a few", read.Load())
		}
	})
	t.Run("a floor counts", func(t *testing.T) {
		r, claims, _ := lineUp(t, 6)
		last := &claims[holders-1]
		last.Floor = 1 << 40
		if _, err := r.Renew(t.Context(), *last); err != nil {
			t.Fatal(err)
		}
		if serve(r, claims); claims[holders].Grant.Token <= last.Floor {
			t.Errorf("got token %d, want more than %d", claims[holders].Grant.Token, last.Floor)
		}
	})
	t.Run("a silent mirror is given up", func(t *testing.T) {
		r, claims, _ := lineUp(t, 12)
		live := r.mirror(t.Name())
		silent := &mirror{names: live.names, lock: live.lock, byKey: make(map[string]*mirrored)}
		silent.ctx, silent.stop = context.WithCancel(t.Context())
		resp, err := r.query(t.Context(), r.getLine(t.Name()))
		if err != nil {
			t.Fatal(err)
		}
		for _, kv := range resp.Responses[0].GetResponseRange().Kvs {
			silent.insert(kv)
		}
		live.stop()
		r.mirrors.byLock[t.Name()] = silent
		for _, c := range claims[:7] {
			r.release(c)
		}
		for i := 7; i < 7+holders; i++ {
			claims[i] = r.take(claims[i])
		}
		serve(r, claims[7:])
	})
}

func (r *rig) refuse(c driver.Claim, place int) {
	r.t.Helper()
	_, err := r.Acquire(r.t.Context(), c)
	if held, ok := errors.AsType[*driver.HeldError](err); !ok || held.Place != place {
		r.t.Fatalf("got %#v, want place %d", err, place)
	}
}
