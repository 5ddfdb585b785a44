package main

import (
	"database/sql"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	natsclient "github.com/nats-io/nats.go"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// readEverything runs each read-only command on a store that has no locks.
func readEverything(t *testing.T, url string) {
	t.Helper()
	t.Setenv("PAWL_LOCKS", `[{"lock":"k","holder":"h"}]`)
	defer t.Setenv("PAWL_LOCKS", "")
	for line, want := range map[string]int{
		"ls": 0, "show k": 0, "show -q k": exitNo, "check k": exitLost, "force-release k --id h --yes": exitBusy, "doctor --ttl 1h": 0,
	} {
		var out strings.Builder
		if got := newProgram(&out, &out).execute(append(strings.Fields(line), "--url", url)); got != want {
			t.Errorf("%s on %s: got %d, want %d: %s", line, url, got, want, &out)
		}
	}
}

func TestReadingChangesNoFile(t *testing.T) {
	dir := t.TempDir()
	db, err := sql.Open("sqlite", dir+"/bare.db")
	if err != nil {
		t.Fatal(err)
	}
	_, err = db.ExecContext(t.Context(), "PRAGMA user_version = 7")
	if err := errors.Join(err, db.Close(), os.WriteFile(dir+"/empty.db", nil, 0o600), os.Mkdir(dir+"/empty", 0o700)); err != nil {
		t.Fatal(err)
	}
	files := func() map[string]string {
		all := map[string]string{}
		_ = filepath.WalkDir(dir, func(name string, _ fs.DirEntry, _ error) error {
			b, _ := os.ReadFile(name) // empty for a directory
			all[name] = string(b)
			return nil
		})
		return all
	}
	for _, url := range []string{"file://D/no/locks", "file://D/empty", "sqlite://D/no.db", "sqlite://D/empty.db", "sqlite://D/bare.db"} {
		url, before := strings.Replace(url, "D", dir, 1), files()
		u, err := open.Parse(url)
		if err != nil {
			t.Fatal(err)
		}
		watched, err := open.Existing(u)
		if err != nil {
			t.Fatal(err)
		}
		readEverything(t, url)
		if after := files(); !maps.Equal(before, after) {
			t.Errorf("%s: got %.80q, want %.80q", url, after, before)
		}
		ask(t, url, "acquire", "k", "--ttl", "1h")
		if state, err := watched.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); err != nil || len(state.Holders) != 1 {
			t.Errorf("%s: a reader that began before the first lock got %+v, %v, want its holder", url, state, err)
		}
		watched.Close()
	}
}

func TestReadingMakesNoBucket(t *testing.T) {
	url := "nats://" + testserver.StartNATS(t, 1)[0].Addr
	readEverything(t, url)
	conn, err := natsclient.Connect(url, natsclient.Timeout(hung))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if info, err := conn.Request("$JS.API.STREAM.NAMES", nil, hung); err != nil {
		t.Fatal(err)
	} else if !strings.Contains(string(info.Data), `"total":0`) {
		t.Errorf("got %s, want no stream", info.Data)
	}
}
