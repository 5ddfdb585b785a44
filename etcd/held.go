package etcd

import (
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Held returns a transaction condition that is true while a pawl.Lease still holds its lock in etcd.
// Use it for data in the same etcd cluster as the lock: then only the holder can write, however late
// its request arrives. Pass the lease's key and ID, and the options that you passed to [New]:
//
//	resp, err := client.Txn(ctx).
//		If(etcd.Held(lease.Key(), lease.ID(), nil)).
//		Then(clientv3.OpPut("invoice/42", "paid")).
//		Commit()
//	if err == nil && !resp.Succeeded {
//		err = pawl.ErrLost
//	}
//	return err
//
// The transaction must contain at least one operation. Otherwise a member evaluates it against
// its local state, which may be stale.
//
// If resp.Succeeded is false, the lease is lost and the Then operations were not applied. With
// this condition you need fencing tokens only for resources outside etcd.
//
// The condition tests an etcd key that is unique to this lease. If pawl.Options.MinHold is set,
// it stays true after the release until the minimum hold time has passed.
func Held(key, holder string, o *Options) clientv3.Cmp {
	if o == nil {
		o = new(Options)
	}
	return clientv3.Compare(clientv3.CreateRevision(names{o.Prefix}.claim(key, holder)), ">", 0)
}
