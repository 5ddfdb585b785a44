package fenceetcd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// A Part holds what you must add to your own etcd transaction to fence it: conditions to pass to
// Txn.If, and operations to pass to Txn.Then. The list of operations may be empty.
type Part struct {
	If   []clientv3.Cmp
	Then []clientv3.Op
}

// Check compares token with the highest tokens recorded for resource. It returns a [Part] to add
// to your own transaction, so that the transaction succeeds only if no later holder has written
// in the meantime:
//
//	part, err := guard.Check(ctx, "invoice/42", token)
//	if err != nil {
//		return err // a *fence.StaleError if the lock was lost
//	}
//	resp, err := client.Txn(ctx).
//		If(append(part.If, clientv3.Compare(clientv3.Value("invoice/42"), "=", "open"))...).
//		Then(append(part.Then, clientv3.OpPut("invoice/42", "paid"))...).
//		Commit()
//	if err == nil && !resp.Succeeded {
//		err = errors.New("invoice 42 is not open, or somebody else has written: look again")
//	}
//	return err
//
// If the transaction does not succeed, either your own conditions failed, or another client has
// recorded a token since Check. Before you retry, call Check again and read your data, or a
// condition that stays false makes you retry forever. Use each part in one transaction only. A
// transaction that writes to several resources needs a part for each.
//
// Check returns a [*fence.StaleError] or a [*fence.OtherLockError] if token is rejected. After any
// other error it is unknown whether the token is stale.
func (g *Guard) Check(ctx context.Context, resource string, token pawl.Token) (Part, error) {
	if err := fence.Validate(resource, token); err != nil {
		return Part{}, err
	}
	return g.read(ctx, resource, token)
}

// BoundTo implements [fence.Inspector].
func (g *Guard) BoundTo(ctx context.Context, resource, key string) (bool, error) {
	resp, err := g.kv.Get(ctx, g.key(resource))
	if err != nil {
		return false, fmt.Errorf("fenceetcd: read the stored tokens of %q: %w", resource, err)
	}
	mark, _, err := g.stored(resource, resp)
	return mark.Key == key, err
}

// stored returns the mark in resp, the result of reading the key of resource, and its revision. The
// revision is 0 if the key does not exist, which is how etcd compares a missing key.
func (g *Guard) stored(resource string, resp *clientv3.GetResponse) (m fence.Mark, revision int64, err error) {
	if len(resp.Kvs) == 0 {
		return fence.Mark{}, 0, nil
	}
	if m, err = parse(string(resp.Kvs[0].Value)); err != nil {
		return fence.Mark{}, 0, fmt.Errorf("fenceetcd: the key %q is corrupt or was not written by a guard: %w: restore it, or delete it when no client can hold the lock", g.key(resource), err)
	}
	return m, resp.Kvs[0].ModRevision, nil
}

func (g *Guard) key(resource string) string { return g.prefix + "%pawl/mark/" + resource }

func (g *Guard) read(ctx context.Context, resource string, token pawl.Token) (Part, error) {
	resp, err := g.kv.Get(ctx, g.key(resource))
	if err != nil {
		return Part{}, fmt.Errorf("fenceetcd: read the stored tokens of %q: %w", resource, err)
	}
	return g.compare(resource, token, resp)
}

// compare does the work of Check, given resp, the result of reading the key with the resource's
// highest tokens.
func (g *Guard) compare(resource string, token pawl.Token, resp *clientv3.GetResponse) (Part, error) {
	key := g.key(resource)
	before, revision, err := g.stored(resource, resp)
	if err != nil {
		return Part{}, err
	}
	after, err := before.Raise(resource, token)
	if err != nil {
		return Part{}, err
	}
	part := Part{If: []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(key), "=", revision)}}
	if after != before {
		part.Then = []clientv3.Op{clientv3.OpPut(key, format(after))}
	}
	part.If, part.Then = slices.Clip(part.If), slices.Clip(part.Then) // so that a caller's append makes a copy
	return part, nil
}

// format encodes m as the value of an etcd key: the highest exclusive token number, the highest
// shared one, and the lock name. The name comes last, and may contain any character.
func format(m fence.Mark) string { return fmt.Sprintf("%d %d %s", m.Exclusive, m.Shared, m.Key) }

// parse is the inverse of format. It rejects any other text, because guessing at a corrupt value
// could let a stale token pass.
func parse(text string) (m fence.Mark, err error) {
	fields := strings.SplitN(text, " ", 3)
	if len(fields) < 3 || fields[2] == "" {
		return m, fmt.Errorf("%.40q has fewer than three fields", text)
	}
	m.Key = fields[2]
	if m.Exclusive, err = strconv.ParseUint(fields[0], 10, 64); err != nil {
		return m, err
	}
	if m.Shared, err = strconv.ParseUint(fields[1], 10, 64); err != nil {
		return m, err
	}
	if m.Exclusive == 0 && m.Shared == 0 {
		return m, fmt.Errorf("%.40q has no token", text)
	}
	return m, nil
}
