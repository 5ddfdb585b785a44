package serve_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// infoOf returns the body of a LOCK request as Terraform 1.11 sends it.
func infoOf(id, who string) object {
	return object{
		"ID": id, "Operation": "OperationTypeApply", "Info": "", "Who": who, "Version": "1.11.4",
		"Created": "2026-12-21T10:00:00.123456789Z", "Path": "",
	}
}

func TestTerraformLocks(t *testing.T) {
	for _, verbs := range [][2]string{{"LOCK", "UNLOCK"}, {"POST", "DELETE"}, {"PUT", "DELETE"}} {
		t.Run(verbs[0], func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := new(memory.Store)
				a, b := newHandler(t, memory.New(store), nil), newHandler(t, memory.New(store), nil)
				lock, unlock := verbs[0], verbs[1]
				const path = "/terraform/prod/eu/network"
				want(t, 200, a, lock, path, infoOf(uuid1, "eva@laptop"))
				want(t, 200, b, lock, path, infoOf(uuid1, "eva@laptop")) // a retry after a lost response
				time.Sleep(time.Hour)
				holder := want(t, 423, b, lock, path, infoOf(uuid2, "bob@ci"))
				for name, value := range infoOf(uuid1, "eva@laptop") {
					if name != "Created" && holder[name] != value {
						t.Errorf("423: got %s %v, want that of the holder, %v", name, holder[name], value)
					}
				}
				if created, err := time.Parse(time.RFC3339, holder["Created"].(string)); err != nil || time.Since(created) != time.Hour {
					t.Errorf("423: got created %v, want an hour ago", holder["Created"])
				}
				want(t, 409, b, unlock, path, infoOf(uuid2, "bob@ci"))
				want(t, 200, b, unlock, path, object{"ID": uuid1}) // terraform force-unlock
				want(t, 200, a, unlock, path, infoOf(uuid1, "eva@laptop"))
				want(t, 200, a, lock, path, infoOf(uuid2, "bob@ci"))
				want(t, 409, a, unlock, path, infoOf(uuid1, "eva@laptop")) // a late duplicate
				want(t, 200, b, unlock, path, "")                          // tofu force-unlock
				want(t, 200, a, lock, path, infoOf("0b1c2d3e-0000-4000-8000-000000000003", "eva@laptop"))
			})
		})
	}
}

// The Who field may have any length and any characters.
func TestTerraformWithAnyName(t *testing.T) {
	h := newHandler(t, memory.New(nil), nil)
	for i, who := range []string{strings.Repeat("é", 1000), "a\nb\x00c", "", " terraform ", `<b>"eva"</b>`, "\xff\xfe"} {
		path := fmt.Sprintf("/terraform/%d", i)
		want(t, 200, h, "LOCK", path, infoOf(uuid1, who))
		want(t, 423, h, "LOCK", path, infoOf(uuid2, who))
		want(t, 200, h, "UNLOCK", path, infoOf(uuid1, who))
	}
}

// TestRealTerraform runs two terraform apply commands concurrently.
func TestRealTerraform(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it needs Terraform or OpenTofu")
	}
	terraform, err := exec.LookPath("terraform")
	if err != nil {
		if terraform, err = exec.LookPath("tofu"); err != nil {
			terraform = testserver.Conda(t, "opentofu", "tofu")
		}
	}
	locks := httptest.NewServer(newHandler(t, memory.New(nil), &serve.Options{Authorize: func(r *http.Request) (string, serve.Role) {
		if user, password, ok := r.BasicAuth(); (ok || r.UserAgent() != "") && user+":"+password != "ci:for-locks" { // the test's own requests have no User-Agent, and need no password
			return user, serve.None
		}
		return "ci", serve.Locker
	}}))
	defer locks.Close()
	state := httptest.NewServer(&stateServer{})
	defer state.Close()
	dir := t.TempDir()
	running, goOn := filepath.Join(dir, "running"), filepath.Join(dir, "go-on")
	write(t, filepath.Join(dir, "main.tf"), fmt.Sprintf(`
terraform {
  backend "http" {
    address        = "%s/state"
    lock_address   = "%s/terraform/prod/network"
    unlock_address = "%[2]s/terraform/prod/network"
  }
}
resource "terraform_data" "x" {
  provisioner "local-exec" {
    command = "touch %s; while [ ! -e %s ]; do sleep 0.1; done"
  }
}
`, strings.Replace(state.URL, "//", "//git:for-state@", 1), strings.Replace(locks.URL, "//", "//ci:for-locks@", 1), running, goOn))
	run := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), terraform, args...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "CHECKPOINT_DISABLE=1") // or Terraform asks HashiCorp for updates
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	if out, err := run("init", "-no-color"); err != nil {
		t.Fatalf("init: %v\n%s", err, out)
	}
	var first sync.WaitGroup
	first.Go(func() {
		if out, err := run("apply", "-no-color", "-auto-approve"); err != nil {
			t.Errorf("the first apply: %v\n%s", err, out)
		}
	})
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if _, err := os.Stat(running); err == nil {
			break
		} else if time.Now().After(end) {
			t.Fatal("the first apply does not begin")
		}
	}
	out, err := run("apply", "-no-color", "-auto-approve")
	if err == nil || !strings.Contains(out, "already locked") {
		t.Errorf("the second apply: got %v, want that the state is locked\n%s", err, out)
	}
	write(t, goOn, "")
	first.Wait()
	if out, err := run("apply", "-no-color", "-auto-approve"); err != nil {
		t.Errorf("after the first has unlocked it: %v\n%s", err, out)
	}
	want(t, 200, locks.Config.Handler, "LOCK", "/terraform/prod/network", infoOf(uuid1, "a machine that has gone"))
	if out, err := run("force-unlock", "-no-color", "-force", uuid1); err != nil {
		t.Errorf("force-unlock: %v\n%s", err, out)
	}
	want(t, 200, locks.Config.Handler, "LOCK", "/terraform/prod/network", infoOf(uuid2, "eva"))
	if forced := want(t, 200, locks.Config.Handler, "GET", "/v1/store", nil)["forced"].([]any); len(forced) != 1 {
		t.Errorf("got the forced releases %v, want the force-unlock alone", forced)
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A stateServer stores Terraform's state, which pawl leaves to a separate server.
type stateServer struct {
	mu    sync.Mutex
	state []byte
}

func (s *stateServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch _, password, _ := r.BasicAuth(); {
	case password != "for-state":
		w.WriteHeader(http.StatusUnauthorized)
	case r.Method == http.MethodPost:
		s.state, _ = io.ReadAll(r.Body)
	case s.state == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		_, _ = w.Write(s.state)
	}
}

// fleet sends a request as Zincati does, without a Content-Type.
func fleet(t *testing.T, h http.Handler, path, machine, group string) (int, object) {
	t.Helper()
	r := request("POST", path, fmt.Sprintf(`{"client_params":{"id":%q,"group":%q}}`, machine, group))
	r.Header.Del("Content-Type")
	return do(t, h, withHeader(r, "fleet-lock-protocol", "true"))
}

func TestFleetLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := new(memory.Store)
		a, b := newHandler(t, memory.New(store), nil), newHandler(t, memory.New(store), nil)
		const lock, unlock = "/v1/pre-reboot", "/v1/steady-state"
		for i, step := range []struct {
			path, machine, group string
			want                 int
		}{
			{unlock, "m1", "default", 200}, // m1 holds nothing yet
			{lock, "m1", "default", 200},
			{lock, "m1", "default", 200}, // again
			{lock, "m2", "default", 409},
			{lock, "m2", "workers", 200},
			{unlock, "m2", "default", 200}, // does not release the slot of m1
			{lock, "m2", "default", 409},
			{unlock, "m1", "default", 200},
			{unlock, "m1", "default", 200},
			{lock, "m1", "default", 200}, // the same machine, the next update
			{unlock, "m1", "default", 200},
			{lock, "m2", "default", 200},
			{lock, "m3", "bad group", 400},
			{lock, "", "default", 400},
		} {
			for _, h := range []http.Handler{a, b} { // each request is sent twice, to two servers
				got, o := fleet(t, h, step.path, step.machine, step.group)
				if got != step.want {
					t.Errorf("step %d, %v: got %d %v", i, step, got, o)
				}
				if got != 200 && (o["kind"] == "" || o["value"] == "") {
					t.Errorf("step %d, %v: got %v, want kind and value", i, step, o)
				}
			}
			time.Sleep(time.Hour)
		}
		if _, o := fleet(t, a, lock, "m1", "default"); !strings.Contains(fmt.Sprint(o), "m2") {
			t.Errorf("busy: got %v, want the machine that reboots", o)
		}
		if got, _ := do(t, a, request("POST", lock, `{"client_params":{"id":"m1","group":"x"}}`)); got != 400 {
			t.Errorf("without the header of the protocol: got %d, want 400", got)
		}
	})
}
