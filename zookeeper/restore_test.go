package zookeeper_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A server is restored from a backup. Its tokens continue from the time of the backup, so they repeat
// tokens that were issued later. Locks that were held at that time are held again, until their
// sessions expire.
func TestARestoreSetsTokensBack(t *testing.T) {
	t.Parallel()
	server := testserver.StartZooKeeper(t, 1, "maxSessionTimeout=600000")[0]
	a := newUser(t, server.Addr)
	before := a.take(a.mutex("old", long))
	server.Kill()
	backup := copies(t, server)
	server.Start()
	var last driver.Claim
	for range 5 {
		last = a.await(t.Context(), a.mutex("k", long))
		if err := a.Release(t.Context(), last); err != nil {
			t.Fatal(err)
		}
	}
	if err := a.Release(t.Context(), before); err != nil {
		t.Fatal(err)
	}
	server.Kill()
	putBack(t, server, backup)
	server.Start()
	b := newUser(t, server.Addr)
	next := b.await(t.Context(), b.mutex("k", long))
	if next.Grant.Token > last.Grant.Token {
		t.Errorf("token after the restore: got %d, more than %d before: the documents warn of less", next.Grant.Token, last.Grant.Token)
	}
	if held := b.refuse(b.mutex("old", long)); held.Holder.ID != before.ID {
		t.Errorf("what was released after the copy: held by %q, want %q again", held.Holder.ID, before.ID)
	}
}

// On an ensemble, tokens keep increasing across a restore if the operator sets an epoch higher than
// that of any earlier token. The epoch is the upper half of a token. Each election starts an epoch one
// above the one that a majority has accepted.
func TestAnEpochKeepsTokensRisingOverARestore(t *testing.T) {
	t.Parallel()
	servers := ensemble(testserver.StartZooKeeper(t, 2, "syncLimit=600"))
	a := newUser(t, servers[0].Addr, servers[1].Addr)
	a.await(t.Context(), a.mutex("k", long))
	all := func(do func(*testserver.ZooKeeper)) {
		for _, s := range servers {
			do(s)
		}
	}
	start := func() { // in parallel, because no server becomes ready alone
		done := make(chan struct{})
		for _, s := range servers {
			go func() { s.Start(); done <- struct{}{} }()
		}
		for range servers {
			<-done
		}
	}
	all((*testserver.ZooKeeper).Kill)
	backups := make(map[*testserver.ZooKeeper]string)
	all(func(s *testserver.ZooKeeper) { backups[s] = copies(t, s) })
	start() // starts a new epoch, which is not in the backups
	lifted := a.await(t.Context(), a.mutex("later", long))
	lifted.Floor = lifted.Grant.Token + 2000<<32 // far ahead of the zxid, as after very many token blocks
	if err := firstAnswer(t, func() error { _, err := a.Renew(t.Context(), lifted); return err }); err != nil {
		t.Fatal(err)
	}
	epoch := lifted.Floor>>32 + 1000
	all((*testserver.ZooKeeper).Kill)
	all(func(s *testserver.ZooKeeper) {
		putBack(t, s, backups[s])
		if err := os.WriteFile(filepath.Join(s.Data, "version-2", "acceptedEpoch"), fmt.Append(nil, epoch), 0o600); err != nil {
			t.Fatal(err)
		}
	})
	start()
	b := newUser(t, servers[0].Addr, servers[1].Addr)
	next := b.await(t.Context(), b.mutex("later", long))
	if next.Grant.Token>>32 <= epoch {
		t.Errorf("token after the restore: got %d of the epoch %d, want more than %d, and an epoch above %d", next.Grant.Token, next.Grant.Token>>32, lifted.Floor, epoch)
	}
}

// copies backs up the data of a server that is down, and returns the backup's directory.
func copies(t *testing.T, server *testserver.ZooKeeper) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "backup")
	if err := os.CopyFS(dir, os.DirFS(filepath.Join(server.Data, "version-2"))); err != nil {
		t.Fatal(err)
	}
	return dir
}

// putBack replaces the server's data with backup.
func putBack(t *testing.T, server *testserver.ZooKeeper, backup string) {
	t.Helper()
	dir := filepath.Join(server.Data, "version-2")
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(backup))); err != nil {
		t.Fatal(fmt.Errorf("restore: %w", err))
	}
}

// A server returns empty, as a container without a volume does. It hangs up on a client that has
// seen a later transaction, which keeps the tokens of that client from falling.
func TestAClientSaysThatItsServerMayHaveLostItsData(t *testing.T) {
	t.Parallel()
	server := testserver.StartZooKeeper(t, 1, "maxSessionTimeout=600000")[0]
	a := newUser(t, server.Addr)
	a.await(t.Context(), a.mutex("old", long))
	refusal := func(want string) {
		t.Helper()
		polltest.UntilNil(t, "a refusal with "+want, func() error {
			_, err := a.Acquire(t.Context(), a.mutex("k", long))
			if err == nil {
				t.Fatal("got a grant")
			}
			if errors.Is(err, driver.ErrRefused) && regexp.MustCompile(want).MatchString(err.Error()) {
				return nil
			}
			return err
		})
	}
	server.Kill()
	putBack(t, server, t.TempDir())
	server.Start()
	refusal("may have lost its data.*restart.*reset the tokens that guards have stored")
	server.Kill()
	refusal("connection refused$")
}
