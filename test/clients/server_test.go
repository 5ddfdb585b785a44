package clients

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// hung is the timeout for events that must happen eventually.
const hung = 2 * time.Minute

// pawl is the path of the CLI binary.
var pawl string

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == goServiceArg {
		os.Exit(serveInGo(os.Args[2], os.Args[3]))
	}
	os.Exit(run(m))
}

func run(m *testing.M) int {
	dir, err := os.MkdirTemp("", "pawl")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	pawl = filepath.Join(dir, "pawl")
	if err := testserver.BuildCLI(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	os.Setenv("PATH", dir+string(os.PathListSeparator)+os.Getenv("PATH")) // for private servers
	os.Unsetenv("PYTHONDONTWRITEBYTECODE")                                // otherwise each Python process recompiles the package
	return testserver.Run(m)
}

// A server is a running pawl serve.
type server struct {
	t    *testing.T
	URL  string
	args []string
	log  *testserver.Output
	cmd  *exec.Cmd
}

// start starts pawl serve on the store at url, and waits until it listens.
func start(t *testing.T, url string, args ...string) *server {
	t.Helper()
	s := &server{t: t, args: append([]string{"serve", "--allow-local-users", "--url", url}, args...), log: new(testserver.Output)}
	t.Cleanup(func() {
		s.kill()
		if t.Failed() {
			t.Logf("log of the server:\n%s", s.log)
		}
	})
	s.again("127.0.0.1:" + testserver.FreePort(t)) // the port stays reserved while the server is down
	return s
}

// again starts or restarts the server on address.
func (s *server) again(address string) {
	s.t.Helper()
	began := len(s.log.String())
	s.cmd = exec.Command(pawl, append(s.args, "--listen", address)...)
	s.cmd.Stderr = s.log
	if err := s.cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	polltest.Until(s.t, "the server listens", func() bool {
		s.URL = regexp.MustCompile(`https?://127\.0\.0\.1:[0-9]+`).FindString(s.log.String()[began:])
		return s.URL != ""
	})
}

// kill kills the server with SIGKILL, to simulate a crash.
func (s *server) kill() {
	_ = s.cmd.Process.Kill()
	_ = s.cmd.Wait()
}

// A grant is the response to an acquire or a renewal.
type grant struct {
	Token  uint64
	Left   int64 `json:"left_ms"`
	Waited int64 `json:"waited_ms"`
	Handle string
}

// A statusError is a response whose status is not 200.
type statusError struct {
	status int
	text   string
}

func (e *statusError) Error() string { return fmt.Sprintf("%d %s", e.status, e.text) }

// status returns the HTTP status in err, or 0 if there was no response.
func status(err error) int {
	var answered *statusError
	if errors.As(err, &answered) {
		return answered.status
	}
	return 0
}

// send sends a request to the API of the server at url.
func send(c *http.Client, url, op string, body any) (grant, error) {
	text, err := json.Marshal(body)
	if err != nil {
		return grant{}, err
	}
	resp, err := c.Post(url+"/v1/"+op, "application/json", bytes.NewReader(text))
	if err != nil {
		return grant{}, err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return grant{}, err
	case resp.StatusCode != http.StatusOK:
		return grant{}, &statusError{resp.StatusCode, strings.TrimSpace(string(answer))}
	}
	var g grant
	return g, json.Unmarshal(answer, &g)
}
