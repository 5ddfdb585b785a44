package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func alsoFlags(n int, name string) (flags []string) {
	for i := range n {
		flags = append(flags, fmt.Sprint("--also=", name, i))
	}
	return flags
}

func TestTheMostLocksFitIntoTheEnvironment(t *testing.T) {
	t.Parallel()
	_, url := startRedis(t)
	s, err := choiceOf(url).openStore()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	most := min(maxLocks, maxVariable/handleSizes(s)("shard-999")) // a long host name leaves room for fewer
	also := strings.Join(alsoFlags(most-1, "shard-"), " ")
	script := `set -e; pawl run k --ttl 1h ` + also + ` -- true; vars=$(pawl acquire k --ttl 1h --export ` + also + `); eval "$vars"; pawl release k`
	if run := startBash(t, url, script, t.TempDir()); run.wait() != 0 {
		t.Errorf("got %s, want that run, --export and release carry all locks", run.stderr)
	}
}

func TestRunIsNotLimitedByTheSizeOfAHandle(t *testing.T) {
	t.Parallel()
	url, also := fileURL(t), alsoFlags(17, strings.Repeat("<", 1000))
	if run := startPawl(t, url, append([]string{"acquire", "k"}, also...)...); run.wait().ExitStatus() != exitUsage {
		t.Errorf("acquire: got %.200s, want a usage error", run.stderr)
	}
	if run := startPawl(t, url, append([]string{"run", "k", "-c", "true"}, also...)...); run.wait() != 0 {
		t.Errorf("run: got %.200s, want success", run.stderr)
	}
}

func TestTooManyLocksAreRefusedBeforeAnyIsTaken(t *testing.T) {
	t.Parallel()
	const nowhere = "redis://127.0.0.1:1"
	for want, also := range map[string][]string{"limit of 300": alsoFlags(maxLocks, "k"), "limit is 127 KiB": alsoFlags(25, strings.Repeat("<", 1000))} {
		for _, command := range [][]string{{"acquire", "k"}, {"run", "k", "-c", "true"}} {
			if run := startPawl(t, nowhere, append(command, also...)...); run.wait().ExitStatus() != exitUsage || !strings.Contains(run.stderr.String(), want) {
				t.Errorf("%s: got %.200s, want a usage error with %q", command, run.stderr, want)
			}
		}
	}
}

func TestTheSizesOfALockAreUpperBounds(t *testing.T) {
	t.Parallel()
	var servers []string
	for range 3 {
		servers = append(servers, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
	}
	const key = "<ü /\"&\">"
	for _, url := range []string{fileURL(t), "redlock://" + strings.Join(servers, ",") + "?quarantine=off", etcdURL(t), zooKeeperURL(t)} {
		s, err := choiceOf(url).openStore()
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		_, out := ask(t, url, "acquire", key, "--wait", "2m")
		want := handleSizes(s)(key)
		if got := len(regexp.MustCompile(`pawl1\.\S+`).FindString(out)); got == 0 || got >= want {
			t.Errorf("%s: got a handle of %d bytes, want less than %d", url, got, want)
		}
		_, entry := ask(t, url, "run", key+"2", "--wait", "2m", "-c", `printf %s "$PAWL_LOCKS"`)
		if want := entrySizes(s)(key + "2"); !strings.Contains(entry, `"fence"`) || len(entry) >= want {
			t.Errorf("%s: got the entry %s of %d bytes, want less than %d", url, entry, len(entry), want)
		}
	}
}
