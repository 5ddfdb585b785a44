package bench_test

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"

	"github.com/pawlock/pawl/redis/rueidis"
)

// A benchmark that needs a separate process, called a member, reruns this test binary with these
// flags.
var (
	member  = flag.String("member", "", "be a member: the name of a maker")
	addr    = flag.String("addr", "", "the servers of a member, with commas between them")
	key     = flag.String("key", "", "the key that a member wants")
	inside  = flag.Duration("inside", 0, "how long a member keeps the key")
	each    = flag.Int("goroutines", 8, "how many goroutines of a member want the key")
	pawlTTL = flag.Duration("ttl", ttl, "the TTL of pawl's locks")
)

// makers maps the name of each lock implementation to its constructor.
var makers = map[string]func(t testing.TB, addrs []string) *peer{
	"pawl":      newPawlOnOne,
	"redsync":   func(t testing.TB, a []string) *peer { return newRedsync(t, a, "redsync", true) },
	"redislock": newRedislock,
	"by hand":   newByHand,

	quarantinedPawl: newQuarantinedPawl,

	"pawl-multi":      func(t testing.TB, a []string) *peer { return newPawlMulti(t, a, 2) },
	"redislock-multi": func(t testing.TB, a []string) *peer { return newRedislockMulti(t, a, 2) },
	"pawl-once":       newPawlOnce,
	"set-nx":          newSetNX,

	"pawl on rueidis":    func(t testing.TB, a []string) *peer { return newPawlOn(t, rueidis.New(rueidisClient(t, a[0]))) },
	"redsync on rueidis": func(t testing.TB, a []string) *peer { return newRedsyncOnRueidis(t, a[0]) },
	"rueidislock":        func(t testing.TB, a []string) *peer { return newRueidislock(t, a[0], "rueidislock", false) },

	"pawl on Redlock": newPawl,
	"redsync, fail fast": func(t testing.TB, a []string) *peer {
		return newRedsync(t, a, "redsync", true, redsync.WithFailFast(true))
	},

	"pawl on etcd":      newPawlOnEtcd,
	"concurrency.Mutex": newEtcdMutex,
	"pawl on ZooKeeper": newPawlOnZooKeeper,
	"zk.Lock":           newZooKeeperLock,

	"pawl on PostgreSQL":  newPawlOnPostgres,
	"a row in PostgreSQL": newPostgresRow,
	"pg_advisory_lock":    newAdvisoryLock,
	"pawl on MySQL":       newPawlOnMySQL,
	"a row in MySQL":      newMySQLRow,
	"GET_LOCK":            newGetLock,
	"pawl on SQLite":      newPawlOnSQLite,
	"a row in SQLite":     newSQLiteRow,

	"pawl on Kubernetes": newPawlOnKubernetes,
	"a Lease":            newLease,
	"pawl on S3":         newPawlOnS3,
	"an object":          newObject,

	"pawl on NATS":   newPawlOnNATS,
	"a key in NATS":  newNATSKey,
	"pawl on files":  newPawlOnFiles,
	"flock(2)":       newFlock,
	"pawl over HTTP": newPawlOverHTTP,
	"pawl on Redis":  func(t testing.TB, a []string) *peer { return newPawlOnOne(t, a[1:]) },
}

// memberCommand returns a command that runs test in another process, with the lock implementation that
// maker names.
func memberCommand(t testing.TB, test, maker string, addrs []string, flags ...string) *exec.Cmd {
	flags = append(flags, "-test.run=^"+test+"$", "-member="+maker, "-addr="+strings.Join(addrs, ","))
	cmd := exec.CommandContext(t.Context(), os.Args[0], flags...)
	cmd.Stderr = os.Stderr
	return cmd
}

// memberPeer returns the lock implementation that memberCommand selected for this process.
func memberPeer(t *testing.T) *peer {
	if *member == "" {
		t.Skip("other tests run it, in a process of its own")
	}
	p := makers[*member](t, strings.Split(*addr, ","))
	if _, _, err := p.cycle(newGuard(t), fmt.Sprint("warm", os.Getpid())); err != nil { // warm up, because the first request is slower
		t.Fatal(err)
	}
	return p
}

// TestMember is one process in a contention benchmark. It prints a line when it is ready, and starts
// when its standard input is closed.
func TestMember(t *testing.T) {
	p := memberPeer(t)
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		t.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(rush(t, newGuard(t), p, *key, *each, *inside)); err != nil {
		t.Fatal(err)
	}
}

// processes starts one process for each element of keys, which repeatedly locks that key. It calls
// meanwhile as soon as they have started, and returns their results.
func (r *report) processes(maker string, addrs, keys []string, goroutines int, inside time.Duration, meanwhile func()) []share {
	input, begin, err := os.Pipe()
	if err != nil {
		r.t.Fatal(err)
	}
	defer input.Close()
	shares := make([]share, len(keys))
	var ready, all sync.WaitGroup
	for i, key := range keys {
		cmd := memberCommand(r.t, "TestMember", maker, addrs, "-key="+key, fmt.Sprint("-goroutines=", goroutines), "-inside="+inside.String(), "-period="+period.String())
		cmd.Stdin = input
		stdout, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			r.t.Errorf("%s: %v", maker, err)
			break
		}
		ready.Add(1)
		all.Go(func() {
			lines := bufio.NewReader(stdout)
			first, _ := lines.ReadString('\n') // cmd.Wait reports a process that exited early
			ready.Done()
			result, _ := lines.ReadBytes('\n')
			rest, _ := io.ReadAll(lines)
			err := cmd.Wait()
			if err == nil {
				err = json.Unmarshal(result, &shares[i])
			}
			if err != nil {
				r.t.Errorf("%s: a process of the crowd: %v: %s%.300s%s", maker, err, first, result, rest)
			}
		})
	}
	ready.Wait()
	begin.Close()
	meanwhile()
	all.Wait()
	return shares
}
