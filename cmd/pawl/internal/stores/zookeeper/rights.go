package zookeeper

import (
	"cmp"
	"crypto/rand"
	"errors"
	"path"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// loginRequired is the zk client's error message if the server requires authentication
// (enforce.auth.enabled).
const loginRequired = "unknown error: -124"

// nodeRights checks the user's permissions on the locks' root znode or, if that does not exist yet, on
// its nearest existing ancestor.
func (e *exam) nodeRights(conn *zk.Conn) {
	at := cmp.Or(e.URL.Path, "/pawl")
	rights, err := "create and delete", tryRights(conn, at, true)
	for errors.Is(err, zk.ErrNoNode) && at != "/" {
		at = path.Dir(at)
		rights, err = "create", tryRights(conn, at, false)
	}
	do := "put a user with those permissions in the URL, or choose another path"
	if e.URL.User != "" { // ZooKeeper accepts any password, and a wrong one only shows as missing permissions
		do = "check the user and its password"
	}
	switch {
	case err == nil:
		e.Found(zooKeeperACL, doctor.Pass, "", "", "you may %s nodes below %s", rights, at)
	case errors.Is(err, zk.ErrNoAuth):
		e.Found(zooKeeperACL, doctor.Fail, "", do+"; see "+plain.Command("zkCli.sh", "-server", e.URL.Hosts[0].Addr(), "getAcl", at), "you may not %s nodes below %s", rights, at)
	case err.Error() == loginRequired:
		e.Found(zooKeeperACL, doctor.Fail, "", "put a user in the URL, and allow the digest scheme on the servers",
			"the servers require authentication (enforce.auth.enabled or sessionRequireClientSASLAuth)")
	default:
		e.Found(zooKeeperACL, doctor.Unknown, "", "", "can't check the permission to create nodes below %s: %v", at, err)
	}
}

// tryRights tests whether the user may create a child of the znode at the given path. If isRoot is set,
// it also tests deleting that child, and reading the znode itself.
//
// All tests run in one transaction that ends by creating the child twice, so the transaction always fails
// and changes nothing. If it fails with ErrNodeExists, every test has passed, and tryRights returns nil.
func tryRights(conn *zk.Conn, at string, isRoot bool) error {
	create := &zk.CreateRequest{Path: path.Join(at, "%doctor-"+rand.Text()), Acl: zk.WorldACL(zk.PermAll)}
	var ops []any
	if isRoot {
		ops = []any{create, &zk.DeleteRequest{Path: create.Path, Version: -1}, &zk.CheckVersionRequest{Path: at, Version: -1}}
	}
	if _, err := conn.Multi(append(ops, create, create)...); !errors.Is(err, zk.ErrNodeExists) {
		return err
	}
	return nil
}
