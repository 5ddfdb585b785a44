package clients

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// inGo returns a client of the library on the store of s.
func (s scene) inGo() *library.Client {
	backend, err := storeurl.Open(s.store, goredis.Opener())
	must(s, err)
	client, err := library.New(backend, &library.Options{TTL: time.Hour})
	must(s, err)
	s.Cleanup(func() { client.Close() })
	return client
}

// detach ends b, and returns the handle of its lock.
func (b *block) detach() string {
	b.w.t.Helper()
	text := b.do("detach").want("detached")
	b.want("left")
	return text
}

func handles(s scene) {
	w, client, ctx := s.worker(s.target), s.inGo(), s.Context()
	throughGo := func(text string) string {
		lease, err := client.Resume(ctx, text)
		must(s, err)
		text, err = lease.Detach(ctx)
		must(s, err)
		return text
	}
	first := w.ask(s.key, "ttl", long)
	token, text := first.token(), throughGo(first.detach())
	second := w.ask("", "handle", text)
	first.do("check").want("invalid")
	if got := second.token(); got != token {
		s.Errorf("got the token %d, want still %d", got, token)
	}
	s.wantText(w.ask("", "handle", text).want("LockHeldError"), "already resumed")
	if _, err := client.Resume(ctx, text); !errors.Is(err, library.ErrHeld) {
		s.Errorf("got %v from a second Resume, want ErrHeld", err)
	}
	second.leave()
	w.ask("", "handle", text).want("LockLostError")

	// To the program, and from it.
	output(s, exec.Command(pawl, "release", "--url", s.store, s.key, "--handle", w.hold(s.key, "ttl", long).detach()))
	printed := output(s, exec.Command(pawl, "acquire", "--url", s.store, "--ttl", "1h", s.key))
	forced := w.hold("", "handle", regexp.MustCompile(`pawl1\.[\w-]+`).FindString(printed))
	s.force()
	forced.do("detach").want("LockLostError")

	// The handle of a writer is worth nothing once readers may share the key.
	lease, err := client.WriteLock(s.key + "w").Acquire(ctx)
	must(s, err)
	text, err = lease.Detach(ctx)
	must(s, err)
	lease, err = client.Resume(ctx, text)
	must(s, err)
	w.ask("", "handle", text).want("LockHeldError")
	err = lease.Downgrade(ctx, client.ReadLock(s.key+"w"))
	must(s, err)
	_, err = lease.Detach(ctx)
	must(s, err)
	w.ask("", "handle", text).want("LockLostError")

	// A period outlasts the release by its last holder.
	w.hold("", "handle", throughGo(w.hold(s.key+"o", "ttl", long, "every", 10*long).detach())).leave()
	state, err := client.Inspect(ctx, s.key+"o")
	if err != nil || len(state.Holders) != 1 || state.Holders[0].Left < 9*time.Hour || state.Holders[0].Left > 550*time.Minute {
		s.Errorf("got %+v and %v, want that nearly eleven twelfths of ten hours are left", state, err)
	}
}

func TestADetachedLockInFilesOutlivesAReboot(t *testing.T) {
	t.Parallel()
	for _, flavour := range flavours {
		t.Run(flavour, func(t *testing.T) { detachedInFiles(scene{T: t, flavour: flavour}) })
	}
}

func detachedInFiles(s scene) {
	dir := s.TempDir()
	outlivesAReboot := func() (found bool) {
		must(s, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() {
				var record []byte
				record, err = os.ReadFile(path)
				found = found || strings.Contains(string(record), `"persist":true`)
			}
			return err
		}))
		return found
	}
	holder := s.worker("file://"+dir).hold("k", "ttl", long)
	before := outlivesAReboot()
	if h, err := handle.Parse(holder.detach()); err != nil || h.URL != "" {
		s.Errorf("got %+v and %v, want a handle without the URL, which may have a password", h, err)
	}
	if after := outlivesAReboot(); before || !after {
		s.Errorf("got %v before the detach and %v after it, want that only a detached lock outlives a reboot", before, after)
	}
}

func severalKeys(s scene) {
	w, low, high := s.worker(s.target), s, s
	low.key, high.key = s.key+"\uff5e", s.key+"🔒" // UTF-16 has the other order
	rival := w.hold(high.key, "ttl", long)
	ask := func(options ...any) *block {
		return w.ask(high.key, append(options, "also", []string{low.key}, "ttl", long)...)
	}
	ask("wait", 0).want("LockHeldError")
	low.await(0, 0)

	lowRival := w.hold(low.key, "ttl", long)
	cancelled := ask("cancellable", true)
	low.await(1, 1) // it queues for the first busy key
	lowRival.leave()
	high.await(1, 1)
	low.await(0, 0) // and gives that key back while it waits for the other
	cancelled.do("cancel").want("cancelled")
	high.await(1, 0)

	both := ask()
	rival.leave()
	both.want("held")
	high.force()
	both.do("leave").want("LockLostError")
	low.await(0, 0)
}

func election(s scene) {
	ours := s.inGo().Election(s.key)
	lease, err := ours.Campaign(s.Context())
	must(s, err)
	candidate := s.worker(s.target).ask(s.key, "elect", true, "ttl", long)
	s.await(1, 1)
	must(s, lease.Release(s.Context()))
	first := candidate.token()
	s.force()
	second := candidate.do("leave").token()
	if leader, err := ours.Leader(s.Context()); err != nil || leader.Grant.Token != second || second <= first {
		s.Errorf("got the leader %+v and %v, want the token %d, above %d", leader, err, second, first)
	}
	candidate.leave()
	s.await(0, 0)
}

// The quarantine outlasts the five seconds after which a client assumes a wrong address.
func startingStore(s scene) {
	s.worker(s.target).hold(s.key).leave() // The install of the package must not use the quarantine up.
	s.worker(startOnRedis(s.T)+"?quarantine=10s").hold(s.key, "ttl", short).leave()
}
