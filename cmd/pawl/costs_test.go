package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

type cost struct{ connections, logins, writes int }

// ordinaryCosts says what pawl costs a store that is set up well. Every user pays this for every job.
// So a change that raises a count gives its reason here, above the row.
//
// Each client has a password. Its URL lists three hosts if the store takes several, and each host is
// a name with two addresses. The function of a row says what counts as a write.
var ordinaryCosts = []struct {
	store string
	start func(*testing.T, *testserver.Tap) metered
	run   cost // of one pawl run on a new key, in a store that has been used before
	idle  cost // of an open client that has released its lock, in idleTime
}{
	// On each Redis server, four or five writes are for the lock. The others are for the quarantine: a
	// greeting, one beat and the sign-off.
	{"Redis", meteredRedis, cost{1, 1, 12}, cost{}},
	// Three of the logins compare the listed sentinels, and also confirm the master.
	{"Sentinel", meteredSentinel, cost{8, 8, 12}, cost{}},
	// Three of the logins compare the listed seeds.
	{"Cluster", meteredCluster, cost{5, 5, 10}, cost{}},
	{"Redlock", meteredRedlock, cost{3, 3, 39}, cost{}},
	// etcd's library connects to each host.
	{"etcd", meteredEtcd, cost{3, 1, 4}, cost{}},
	// A client that stays open asks its server for the tickTime, once.
	{"ZooKeeper", meteredZooKeeper, cost{1, 1, 6}, cost{1, 0, 0}},
	{"NATS", meteredNATS, cost{1, 1, 2}, cost{}},
	// Four of the logins look for a second primary, at both addresses of each standby.
	{"PostgreSQL", meteredPostgres, cost{5, 5, 2}, cost{}},
	{"MariaDB", meteredMariaDB, cost{1, 1, 4}, cost{}},
	{"Kubernetes", meteredKubernetes, cost{1, 5, 3}, cost{}},
	// Five of the requests test that the server honours conditions. Three of those are writes.
	{"S3", meteredS3, cost{3, 8, 5}, cost{}},
}

const (
	jobTime  = 750 * time.Millisecond // lets a client finish what it does in the background; on Redis it has one beat
	quietIn  = 3 * time.Second        // a client of Redis stays on the roll for 2 s after its last lock
	slowTime = 200 * time.Millisecond // after that, a client begins to try other addresses
	idleTime = 12 * time.Second       // the table does not show a slower timer

	// Redlock waits only so long for its last server, and a later one changes the counts. Few runs are faster.
	slowRedlockTime = 20 * time.Millisecond
)

func TestOrdinaryCosts(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	t.Parallel()
	var rows sync.WaitGroup // all at once, because they mostly sleep
	for _, row := range ordinaryCosts {
		rows.Go(func() {
			t.Run(row.store, func(t *testing.T) {
				tap := new(testserver.Tap)
				m := meter{t, tap, slowTime, row.start(t, tap)}
				if row.store == "Redlock" {
					m.slowTime = slowRedlockTime
				}
				m.setUp()
				expectCost(t, "an idle client", m.idle, row.idle) // first, because runs are slow while other servers start
				for range 3 {
					if starved := expectCost(t, "pawl run", m.run, row.run); starved {
						break
					}
				}
			})
		})
	}
	rows.Wait()
}

// expectCost wants a measurement with exactly the counts of the table. It repeats only a slow one,
// because a late answer makes a client ask another host, send a copy, or give up.
//
// A starved machine may have only slow runs. Then their logins and writes count, but not their connections.
func expectCost(t *testing.T, what string, measure func() (measurement, error), want cost) (starved bool) {
	t.Helper()
	moreConnections := 0 // slow measurements that differ in nothing else
	polltest.UntilNil(t, what+" with its ordinary cost", func() error {
		m, err := measure()
		switch {
		case m.slow && m.unreachable:
			return err
		case err != nil:
			t.Fatalf("%s: %v", what, err)
		case m.cost == want:
			return nil
		}
		err = fmt.Errorf("got %+v, want %+v: mend the code, or change ordinaryCosts and give the reason for a rise", m.cost, want)
		if !m.slow {
			t.Fatalf("%s: %v", what, err)
		}
		t.Logf("%s was slow, and cost %+v", what, m.cost)
		if m.connections > want.connections && m.logins == want.logins && m.writes == want.writes {
			moreConnections++
		}
		if starved = moreConnections == 15; starved {
			t.Logf("%s was too slow for a count of its connections", what)
			return nil
		}
		return err
	})
	return starved
}

type measurement struct {
	cost
	slow        bool // it took more than the meter's slowTime, beside its sleeps
	unreachable bool // the client exited with exitUnreachable
}

// A meter measures the clients of one store, one at a time.
type meter struct {
	t        *testing.T
	tap      *testserver.Tap
	slowTime time.Duration
	metered
}

// setUp makes the first run, which costs more. A new cluster may still have to elect its leader.
func (m meter) setUp() {
	polltest.UntilNil(m.t, "the first run", func() error {
		first, err := m.run()
		if err != nil && !first.unreachable {
			m.t.Fatalf("the first run: %v", err)
		}
		return err
	})
}

func (m meter) run() (measurement, error) {
	began := time.Now() // the counting is timed too: it waits for a frozen server that the client has passed over
	before := m.since(cost{})
	out, err := m.command("tapped-pawl", "run", "--url", m.url, testserver.Unique(), "--", "sleep", fmt.Sprint(jobTime.Seconds())).CombinedOutput()
	c := m.since(before)
	return m.result(c, time.Since(began)-jobTime, err, string(out))
}

func (m meter) idle() (measurement, error) {
	began := time.Now()
	cmd, said := m.command("idle-client", m.url, testserver.Unique()), new(testserver.Output)
	cmd.Stderr = said
	input, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		m.t.Fatal(err)
	}
	polltest.Until(m.t, "the client has released its lock, or has failed", func() bool { return said.String() != "" })
	time.Sleep(quietIn)
	before := m.since(cost{})
	for range idleTime / jobTime { // in steps, so that a freeze of the tap makes the measurement slow
		time.Sleep(jobTime)
	}
	c := m.since(before)
	input.Close()
	err = cmd.Wait()
	return m.result(c, time.Since(began)-quietIn-idleTime, err, said.String())
}

func (m meter) result(c cost, overhead time.Duration, err error, output string) (measurement, error) {
	exit, exited := errors.AsType[*exec.ExitError](err)
	if err != nil {
		err = fmt.Errorf("%w: %s", err, output)
	}
	return measurement{cost: c, slow: overhead > m.slowTime, unreachable: exited && exit.ExitCode() == exitUnreachable}, err
}

func (m meter) since(before cost) cost {
	return cost{len(m.tap.Sent()) - before.connections, m.logins() - before.logins, m.writes() - before.writes}
}

// command passes on few variables, because HTTPS_PROXY or PGSSLMODE would change how a client connects.
func (m meter) command(name string, args ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(m.t.Context(), hung)
	m.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(testserver.AWSEnv(), "PATH="+os.Getenv("PATH"), "HOME="+m.t.TempDir(), "GORACE="+quickEnd)
	return cmd
}

// tappedPawl is the program, with the names of a testserver.Tap.
func tappedPawl() {
	net.DefaultResolver = testserver.TapResolver()
	main()
}

// idleClient is a command that takes a URL and a key. It acquires and releases the key, says so, and
// keeps its client open until its input ends.
func idleClient() {
	net.DefaultResolver = testserver.TapResolver()
	store, err := choiceOf(os.Args[1]).openStore()
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()
	client, err := pawl.New(store.Backend, nil)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	lease, err := client.Mutex(os.Args[2]).Acquire(context.Background())
	if err == nil {
		err = lease.Release(context.Background())
	}
	if polltest.Unanswered(err) || errors.Is(err, driver.ErrRefused) {
		log.Print(err)
		os.Exit(exitUnreachable)
	}
	if err != nil {
		log.Fatal(err)
	}
	log.Print("released")
	io.Copy(io.Discard, os.Stdin)
}
