package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawlock/pawl/cmd/pawl/internal/users"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/serve"
)

// startServer starts pawl serve on a free port, and returns its URL.
func startServer(t *testing.T, url string, args ...string) (*pawlRun, string) {
	t.Helper()
	r := startPawl(t, url, append([]string{"serve", "--listen", "127.0.0.1:0", "--allow-local-users"}, args...)...)
	address := ""
	polltest.Until(t, "the address of the server", func() bool {
		address = strings.TrimPrefix(regexp.MustCompile(` http://127\.0\.0\.1:[0-9]+`).FindString(r.stderr.String()), " ") // the leading space excludes a store's endpoint= URL
		return address != ""
	})
	return r, address
}

// call sends a request, and returns the response's status and body. The method is GET if body is
// empty, and otherwise POST.
func call(t *testing.T, url, body string, change func(*http.Request)) (int, string) {
	t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if change != nil {
		change(req)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(answer)
}

func TestTheServerIsClosedToTheNetworkUnlessItHasUsers(t *testing.T) {
	t.Parallel()
	for _, listen := range []string{"0.0.0.0:0", ":0", "[::]:0", "192.0.2.1:0", "example.com:0"} {
		r := startPawl(t, fileURL(t), "serve", "--listen", listen)
		if got := r.wait().ExitStatus(); got != exitUsage || !strings.Contains(r.stderr.String(), "--users FILE") {
			t.Errorf("--listen %s: got exit code %d, want %d and what to type", listen, got, exitUsage)
		}
	}
}

func TestTheServerRefusesAFlagThatLeavesProtectionOff(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"--users=":                      "--users is empty",
		"--user-header=":                "--user-header is empty",
		"--tls-cert= --tls-key=":        "--tls-cert is empty",
		"--user-header=X-User --hosts=": "--hosts is empty",
		"--listen= --users=users":       "--listen is empty",
		"--user-header=X-User":          "--user-header needs --hosts",
	} {
		r := startPawl(t, fileURL(t), strings.Fields("serve --check "+flags)...)
		if got := r.wait().ExitStatus(); got != exitUsage || !strings.Contains(r.stderr.String(), want) {
			t.Errorf("%s: got exit code %d, want %d and %q", flags, got, exitUsage, want)
		}
	}
}

func TestAServerWithoutLoginsKeepsItsCredentialsFromLocalUsers(t *testing.T) {
	t.Parallel()
	const port = "127.0.0.1:1" // --check does not connect
	for _, c := range []struct {
		name, url, flags string
		want             int
	}{
		{"files", fileURL(t), "", exitOK},
		{"SQLite", "sqlite://" + t.TempDir() + "/db", "", exitOK},
		{"open Redis", "redis://" + port, "", exitOK},
		{"password", "redis://:p@" + port, "", exitConfig},
		{"password command", "redis://" + port, "--password-command=echo", exitConfig},
		{"Sentinel's password", "redis+sentinel://" + port + "/m?sentinel_password=p", "", exitConfig},
		{"Redlock", "redlock://:p@127.0.0.1:1,127.0.0.1:2,127.0.0.1:3", "", exitConfig},
		{"client certificate", "rediss://" + port + "?cert=c&key=k", "", exitConfig},
		{"Redlock's client certificate", "redlock+rediss://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3?cert=c&key=k", "", exitConfig},
		{"NATS token", "nats://token@" + port, "", exitConfig},
		{"NATS credentials", "nats://" + port + "?creds=c", "", exitConfig},
		{"PostgreSQL", "postgres://" + port + "/db", "", exitConfig},
		{"MySQL", "mysql://" + port + "/db", "", exitConfig},
		{"Kubernetes", "kubernetes://jobs", "", exitConfig},
		{"S3", "s3://bucket?endpoint=http://" + port, "", exitConfig},
		{"consent", "redis://:p@" + port, "--allow-local-users", exitOK},
		{"logins", "redis://:p@" + port, "--user-header=X-User --hosts=locks.example.com", exitOK},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := startPawl(t, c.url, strings.Fields("serve --check "+c.flags)...)
			got := r.wait().ExitStatus()
			if advised := strings.Contains(r.stderr.String(), "--allow-local-users"); got != c.want || advised != (c.want != exitOK) {
				t.Errorf("got exit code %d, want %d, and advice only with a refusal", got, c.want)
			}
		})
	}

	r := startPawl(t, "redis://:p@"+port, "serve", "--listen", "127.0.0.1:0")
	if got := r.wait().ExitStatus(); got != exitConfig {
		t.Errorf("without --check: got exit code %d, want %d", got, exitConfig)
	}
}

func TestTheServerKnowsItsUsers(t *testing.T) {
	t.Parallel()
	const password, token = "correct horse", "0123456789abcdef0123"
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	users := filepath.Join(t.TempDir(), "users")
	hash = bytes.Replace(hash, []byte("$2a$"), []byte("$2y$"), 1) // as htpasswd writes it
	if err := os.WriteFile(users, []byte("# comment\nanna:"+string(hash)+"\n\nci:"+token+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	r, url := startServer(t, fileURL(t), "--users", users, "--operators", "ci", "-v")
	as := func(user, password string) func(*http.Request) {
		return func(r *http.Request) { r.SetBasicAuth(user, password) }
	}
	bearer := func(token string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
	}
	handle := ""
	for _, c := range []struct {
		who          string
		is           func(*http.Request)
		look, change int // the expected status of a read and of an acquire
	}{
		{"nobody", nil, 401, 401},
		{"a stranger", as("eve", password), 401, 401},
		{"anna with a wrong password", as("anna", "wrong"), 401, 401},
		{"anna without a password", as("anna", ""), 401, 401},
		{"anna with her hash", as("anna", string(hash)), 401, 401},
		{"anna with the token of another user", as("anna", token), 401, 401},
		{"a wrong token", bearer("0123456789abcdef0124"), 401, 401},
		{"no token", bearer(""), 401, 401},
		{"a password as a token", bearer(password), 401, 401},
		{"a name in a header", func(r *http.Request) { r.Header.Set("X-Forwarded-User", "ci") }, 401, 401},
		{"anna", as("anna", password), 200, 403},
		{"anna again", as("anna", password), 200, 403},
		{"ci", as("ci", token), 200, 200},
		{"a token", bearer(token), 200, 200},
	} {
		if got, _ := call(t, url+"/v1/locks", "", c.is); got != c.look {
			t.Errorf("%s looks: got %d, want %d", c.who, got, c.look)
		}
		got, answer := call(t, url+"/v1/acquire", `{"key":"for `+c.who+`"}`, c.is)
		if got != c.change {
			t.Errorf("%s acquires a lock: got %d, want %d: %s", c.who, got, c.change, answer)
		}
		var grant struct{ Handle string }
		if json.Unmarshal([]byte(answer), &grant) == nil && grant.Handle != "" {
			handle = grant.Handle
		}
	}
	if handle == "" {
		t.Fatal("nobody got a handle")
	}
	if !strings.Contains(r.stderr.String(), "chmod 600 ") {
		t.Error("got no warning that all users of the machine can read the tokens")
	}
	for _, secret := range []string{password, token, string(hash), handle} {
		if strings.Contains(r.stderr.String(), secret) {
			t.Errorf("the log has the secret %q in it", secret)
		}
	}
}

func TestFilesWithUsersThatCannotBeUsed(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                   "lists no users",
		"anna\n":                             "line 1 is not NAME:HASH or NAME:TOKEN",
		"# x\nanna:secret\n":                 "line 2 has a token that is easy to guess",
		"anna:$apr1$8BQ8p2yA$uJ8r8wq0w0f0\n": "line 1 has a hash that is not bcrypt",
		"anna:{SHA}W6ph5Mm5Pz8GgiULbPgzG3\n": "line 1 has a hash that is not bcrypt",
		"a:0123456789abcdef0123\na:0123456789abcdef0123\n": "line 2 repeats a user name",
	} {
		name := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := users.Load(users.Config{File: name}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want that %s", text, err, want)
		}
	}
}

// Only a proxy on the same machine can name the user.
func TestAProxyNamesTheUser(t *testing.T) {
	t.Parallel()
	l, err := users.Load(users.Config{Header: "X-Forwarded-User", Operators: []string{"anna"}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		from  string
		names []string
		want  serve.Role
	}{
		{"127.0.0.1:5000", []string{"anna"}, serve.Operator},
		{"[::1]:5000", []string{"anna"}, serve.Operator},
		{"127.0.0.1:5000", []string{"ben"}, serve.Viewer},
		{"127.0.0.1:5000", nil, serve.None},
		{"127.0.0.1:5000", []string{""}, serve.None},
		{"127.0.0.1:5000", []string{"anna", "ben"}, serve.None},
		{"192.0.2.7:5000", []string{"anna"}, serve.None},
		{"@", []string{"anna"}, serve.None},
	} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = c.from
		r.Header["X-Forwarded-User"] = c.names
		for _, passedOn := range []string{"", "Basic YW5uYTpzZWNyZXQ=", "Bearer x"} { // nginx forwards the Authorization header
			r.Header.Set("Authorization", passedOn)
			if _, got := l.Authorize(r); got != c.want {
				t.Errorf("%q from %s with %q: got the role %s, want %s", c.names, c.from, passedOn, got, c.want)
			}
		}
	}
}

// With --hosts, the server accepts only those names and loopback names. Otherwise a foreign web page
// could make its own name resolve to this machine (DNS rebinding), and then send any header.
func TestHostsOfTheServer(t *testing.T) {
	t.Parallel()
	_, url := startServer(t, fileURL(t), "--user-header", "X-User", "--hosts", "Locks.example.com")
	for host, want := range map[string]int{"locks.example.com": 200, "localhost": 200, "evil.test": 403} {
		got, answer := call(t, url+"/v1/locks", "", func(r *http.Request) {
			r.Host = host
			r.Header.Set("X-User", "eva")
		})
		if got != want {
			t.Errorf("host %s: got %d %s, want %d", host, got, answer, want)
		}
	}
}

func TestTheServerEndsWithoutItsLocks(t *testing.T) {
	t.Parallel()
	url := fileURL(t)
	r, address := startServer(t, url)
	_, answer := call(t, address+"/v1/acquire", `{"key":"k"}`, nil)
	var grant struct{ Handle string }
	if err := json.Unmarshal([]byte(answer), &grant); err != nil {
		t.Fatalf("%v: %s", err, answer)
	}
	stream, err := http.Get(address + "/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()
	waited := make(chan int)
	go func() {
		resp, err := http.Post(address+"/v1/acquire", "application/json", strings.NewReader(`{"key":"k","wait_ms":60000}`))
		if err != nil {
			waited <- 0
			return
		}
		resp.Body.Close()
		waited <- resp.StatusCode
	}()
	polltest.Until(t, "a waiter", func() bool {
		_, out := ask(t, url, "show", "k")
		return strings.Contains(out, "waiting: 1")
	})
	if err := r.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if got := r.wait().ExitStatus(); got != exitOK {
		t.Errorf("got exit code %d, want 0", got)
	}
	if got := <-waited; got == http.StatusOK {
		t.Error("a waiter got a lock that is held")
	}
	// The lock has survived the server, and the CLI accepts its handle.
	if code, _ := ask(t, url, "release", "k", "--handle", grant.Handle); code != exitOK {
		t.Errorf("pawl release: got exit code %d, want 0", code)
	}
}

func TestTheServerHasTheMetricsOfItsStore(t *testing.T) {
	t.Parallel()
	_, url := startServer(t, fileURL(t))
	call(t, url+"/v1/acquire", `{"key":"k"}`, nil)
	if status, got := call(t, url+"/metrics", "", nil); status != http.StatusOK || !strings.Contains(got, "\npawl_store_up{store=\"file\"} 1\n") {
		t.Errorf("got %d, want the metric pawl_store_up:\n%s", status, got)
	}
}
