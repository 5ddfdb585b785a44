package doctor_test

import (
	"os/signal"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The server responds and is configured correctly, but rejects all locks, because it has no space for
// its append-only file.
func TestAServerWhoseDiskIsFull(t *testing.T) {
	signal.Ignore(unix.SIGXFSZ) // the server inherits this, so its write fails as on a full disk
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--appendonly", "yes", "--appendfsync", "everysec"}})
	signal.Reset(unix.SIGXFSZ)
	url := "redis://" + s.Addr
	expect(t, examine(t, url), "REDIS-WRITES", doctor.Pass)
	pid, err := strconv.Atoi(infoField(s, "server", "process_id"))
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: 1, Max: 1}, nil); err != nil {
		t.Fatal(err)
	}
	polltest.Until(t, "the server has failed to write", func() bool {
		_, _ = s.Try("SET", "something", "x") // eventually rejected
		return infoField(s, "persistence", "aof_last_write_status") == "err"
	})
	if f := of(examine(t, url), "REDIS-WRITES"); f.Status != doctor.Fail || !strings.Contains(f.What, "MISCONF") {
		t.Errorf("a server without room on its disk: got %+v, want it to fail with the server's words", f)
	}
}

func infoField(s *testserver.Redis, section, name string) string {
	_, rest, _ := strings.Cut(s.Do("INFO", section).(string), "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}
