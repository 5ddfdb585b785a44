package zookeeper

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestALoginIsAwaitedUntilItIsDenied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLogin(&Options{})
		l.failed(zk.ErrConnectionClosed)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := l.wait(ctx, nil); !errors.Is(err, zk.ErrNoServer) {
			t.Errorf("after a broken connection: got %v, want to wait until the deadline", err)
		}
		l.failed(fs.ErrPermission)
		if err := l.wait(t.Context(), nil); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("after a denial: got %v", err)
		}
		l.succeeded()
		if err := l.wait(ctx, nil); err != nil {
			t.Errorf("after a success: got %v", err)
		}
	})
}

func TestNewNodesBelongToTheNewestPassword(t *testing.T) {
	l := newLogin(&Options{User: "app", Password: "old", ACL: ownerACL("app", "old")})
	for _, password := range []string{"old", "new"} {
		if l.password() != password || !slices.Equal(l.acl(), ownerACL("app", password)) {
			t.Errorf("got %q and %v, want %q and its ACL", l.password(), l.acl(), password)
		}
		l.rotated("new")
	}
}

// A watchedClient sends the events of its channel to every watch.
type watchedClient struct {
	client
	events chan zk.Event
}

func (c watchedClient) GetW(string) ([]byte, *zk.Stat, <-chan zk.Event, error) {
	return nil, new(zk.Stat), c.events, nil
}

func TestWaitersShareAWatchUntilItFires(t *testing.T) {
	set, conn := watchSet{byPath: map[string]*watch{}}, watchedClient{events: make(chan zk.Event)}
	first, _ := set.watch(conn, "/k")
	if second, _ := set.watch(conn, "/k"); second != first || !set.watching() {
		t.Fatal("got a second watch, or none")
	}
	conn.events <- zk.Event{Type: zk.EventNodeDeleted}
	<-first.changed
	if !first.deleted || set.watching() {
		t.Errorf("got deleted %v and watching %v, want true and false", first.deleted, set.watching())
	}
}

func TestAClaimIsReapableATTLAfterItsVersionWasFirstSeen(t *testing.T) {
	start, seen := time.Now(), sightings{}
	e := &entry{path: "/k/a", data: data{TTL: 50 * time.Second}}
	for _, step := range []struct {
		readAfter, want time.Duration
		version         int32
	}{{0, 51 * time.Second, 0}, {10 * time.Second, 51 * time.Second, 0}, {20 * time.Second, 71 * time.Second, 1}} {
		e.read, e.stat.Version = start.Add(step.readAfter), step.version
		seen.update("k", []*entry{e}, nil)
		if at, _ := seen.reapableAt("k", e); at.Sub(start) != step.want {
			t.Errorf("version %d, read after %v: got %v, want %v", step.version, step.readAfter, at.Sub(start), step.want)
		}
	}

	seen.replace(&line{key: "k", entries: []*entry{e}}, map[string]*ownNode{e.path: {}})
	if _, ok := seen.reapableAt("k", e); ok {
		t.Error("the session may reap its own claim")
	}
}
