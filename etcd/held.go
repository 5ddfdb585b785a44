package etcd

import (
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Held returns a condition for a transaction on the same etcd. It is true while the hold
// is in the store. So only the holder can write, however late the request arrives. Use
// the key and the holder of the lease:
//
//	resp, err := client.Txn(ctx).
//		If(etcd.Held(lease.Key(), lease.ID(), nil)).
//		Then(clientv3.OpPut("invoice/42", "paid")).
//		Commit()
//
// Give the transaction an operation: without one, a member answers from its own state, which
// may be old.
//
// The transaction has not been made if resp.Succeeded is false: the lease is
// lost. There is no need to compare tokens then; a resource outside of etcd takes
// those. The options are those that the backend was made with.
//
// The condition is on a key that no other hold ever has. It stays true after a
// release with a minimum hold (pawl.Options.MinHold) until that has ended.
func Held(key, holder string, o *Options) clientv3.Cmp {
	if o == nil {
		o = new(Options)
	}
	return clientv3.Compare(clientv3.CreateRevision(names{o.Prefix}.claim(key, holder)), ">", 0)
}
