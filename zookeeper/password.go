package zookeeper

import (
	"cmp"
	"crypto/fips140"
	"errors"
	"io/fs"

	"github.com/go-zookeeper/zk"
)

// A password of ZooKeeper is an identity. The servers take any, and a node names the hashes that
// may use it. So a password changes when somebody sets other ACLs.

// ownerACL gives all rights to a user. The hash is SHA-1, which GODEBUG=fips140=only forbids.
// Then the server puts in the identities of the session.
func ownerACL(user, password string) []zk.ACL {
	if fips140.Enforced() {
		return zk.AuthACL(zk.PermAll)
	}
	return zk.DigestACL(zk.PermAll, user, password)
}

// acl returns that of a new node.
func (b *backend) acl() []zk.ACL {
	if password := b.newPassword.Load(); password != nil {
		return ownerACL(b.o.User, *password)
	}
	return b.o.ACL
}

// withNewestPassword calls do, and once more if it was denied and the password has changed. The
// session keeps its earlier identities, so it can still renew the claims that it has.
func (b *backend) withNewestPassword(do func() error) error {
	used := *cmp.Or(b.newPassword.Load(), &b.o.Password)
	denial := do()
	if b.pool.refresh == nil || !errors.Is(b.explain(denial), fs.ErrPermission) {
		return denial
	}
	password, err := b.pool.refresh()
	if err != nil || password == used || b.conn.AddAuth("digest", []byte(b.o.User+":"+password)) != nil {
		return denial
	}
	b.newPassword.Store(&password)
	if err = do(); b.hadNoEffect(err) {
		return denial // the first call may have done a part
	}
	return err
}
