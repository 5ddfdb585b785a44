package doctor_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// verdict wants an outcome of a check, and an answer for a promise. It repeats only a slow exam.
func verdict(t *testing.T, url, id string, status doctor.Status, promise string, answer doctor.Answer, change ...func(*doctor.Options)) (r *doctor.Report) {
	t.Helper()
	polltest.RetryIfSlow(t, id+" of "+url, 2*time.Second, func() error {
		r = examine(t, url, change...)
		if f, c := of(r, id), r.Promises.Of(promise); f.Status != status || c.Answer != answer {
			return fmt.Errorf("got %+v and %s %+v, want %s and %s", f, promise, c, status, answer)
		}
		return nil
	})
	return r
}

// noFailure wants a report for which the doctor exits with 0, unless --require asks for more.
func noFailure(t *testing.T, r *doctor.Report) {
	t.Helper()
	if r.Failed() > 0 {
		t.Errorf("got %+v, want no failure", r.Findings)
	}
}

// startAsDocumented follows the Sentinel section of "Redis in production", and checks its doctor command.
func startAsDocumented(t *testing.T) (s *testserver.Sentinel, url string) {
	page, err := os.ReadFile("../../../../docs/guides/redis-production.md")
	noError(t, err)
	m := regexp.MustCompile("(?s)## Sentinel.*?```conf\n(.*?)\n```.*?```conf\nsentinel monitor mymaster MASTER_IP 6379 2\n(.*?)\n```" +
		`.*?pawl doctor --url (redis\+sentinel\S+) --ttl 45s --require exclusive\n`).FindStringSubmatch(string(page))
	if m == nil {
		t.Fatal("the page lacks the Sentinel settings, or the doctor's command")
	}
	s = testserver.StartSentinel(t, testserver.SentinelOptions{
		Server: testserver.RedisOptions{Args: strings.Fields("--" + strings.ReplaceAll(m[1], "\n", " --"))},
		Auth:   strings.Split(m[2], "\n"),
	})
	awaitReplication(t, s.Servers[0], "min_slaves_good_slaves:2", 1)
	url = strings.Replace(m[3], "s1:26379,s2:26379,s3:26379", strings.Join(s.Addrs(), ","), 1)
	noFailure(t, verdict(t, url, "REDIS-FAILOVER", doctor.Pass, "exclusive", doctor.Yes, ttl(45*time.Second)))
	verdict(t, url, "REDIS-REPLICAS", doctor.Pass, "fencing", doctor.Yes)
	runOnAll(t, s.Sentinels, "SENTINEL SET mymaster down-after-milliseconds 600000")
	return s, url
}

func TestUnseenReplicasAndStaleSentinels(t *testing.T) {
	t.Parallel()
	s, url := startAsDocumented(t)
	replicas := s.Servers[1:]

	runOnAll(t, replicas, "CONFIG SET replica-priority 0")
	if got := livenessAfterFailover(verdict(t, url, "REDIS-FAILOVER", doctor.Warn, "exclusive", doctor.Yes)); got != doctor.No {
		t.Errorf("no replica can be promoted: got liveness %s, want no", got)
	}
	runOnAll(t, replicas, "CONFIG SET replica-priority 100")

	direct := "redis://" + s.Servers[0].Addr + "?quarantine=45s"
	run(t, s.Servers[0], "ACL SETUSER masteronly on >secret ~* &* +@all")
	for _, url := range []string{url, direct} {
		verdict(t, strings.Replace(url, "//", "//masteronly:secret@", 1), "REDIS-REPLICAS", doctor.Unknown, "exclusive", doctor.Unsure)
	}
	run(t, replicas[0], "CONFIG SET min-replicas-to-write 0")
	verdict(t, direct, "REDIS-REPLICAS", doctor.Warn, "exclusive", doctor.No)
	run(t, replicas[0], "CONFIG SET min-replicas-to-write 1")

	third := s.Sentinels[2]
	monitor := func(addr string) {
		host, port, _ := net.SplitHostPort(addr)
		third.Do("SENTINEL", "REMOVE", s.Name)
		third.Do("SENTINEL", "MONITOR", s.Name, host, port, 1)
	}
	withoutThird := strings.Replace(url, ","+third.Addr, "", 1)
	monitor(testserver.StartProxy(t, s.Servers[0].Addr).Addr) // a second address of the master
	verdict(t, withoutThird, "REDIS-FAILOVER", doctor.Warn, "exclusive", doctor.Yes)
	monitor(testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
	if f := of(verdict(t, withoutThird, "REDIS-FAILOVER", doctor.Fail, "exclusive", doctor.No), "REDIS-FAILOVER"); !strings.Contains(f.What, third.Addr) {
		t.Errorf("got %q, want the stale sentinel's address", f.What)
	}
	third.Kill()
	for _, url := range []string{url, withoutThird} {
		verdict(t, url, "REDIS-FAILOVER", doctor.Warn, "exclusive", doctor.Unsure)
	}
}

func TestUnseenReplicaThatIsDown(t *testing.T) {
	t.Parallel()
	s := startWithMinReplicas(t, "", strings.Fields("1 1 0"))
	s.Servers[2].Kill()
	awaitReplication(t, s.Servers[0], "state=online", 1)
	url := s.URL() + "?quarantine=60s"
	verdict(t, url, "REDIS-NODES", doctor.Warn, "exclusive", doctor.Unsure)
	run(t, s.Sentinels[0], "SENTINEL SET mymaster quorum 2 down-after-milliseconds 5000") // too few for a failover
	polltest.Until(t, "the sentinel misses the replica", func() bool {
		return strings.Contains(fmt.Sprint(s.Sentinels[0].Do("SENTINEL", "REPLICAS", s.Name)), "s_down")
	})
	verdict(t, url, "REDIS-NODES", doctor.Unknown, "exclusive", doctor.Unsure)
}

// A proxy or an emulated sentinel may answer only what a client needs to find the master.
func TestUnseenSentinelCommands(t *testing.T) {
	t.Parallel()
	s := startWithMinReplicas(t, "", strings.Fields("0 0"))
	addr := testserver.StartLookalike(t, s.Sentinels[0].Addr, func(words []string) []string {
		if words[0] == "SENTINEL" && (words[1] == "replicas" || words[1] == "ckquorum") {
			words[1] = "unsupported"
		}
		return words
	})
	run(t, s.Servers[0], "ACL SETUSER masteronly on >secret ~* &* +@all")
	verdict(t, "redis+sentinel://masteronly:secret@"+addr+"/"+s.Name, "REDIS-FAILOVER", doctor.Warn, "fencing", doctor.Yes)
}

// CLUSTER SLOTS omits a dead replica, and a dead master that was replaced. Both can return and take over.
func TestUnseenClusterNode(t *testing.T) {
	t.Parallel()
	for victim, role := range []string{"master", "slave"} {
		t.Run(role, func(t *testing.T) {
			t.Parallel()
			node := testserver.RedisOptions{Args: strings.Fields("--appendonly yes --appendfsync always --repl-ping-replica-period 1")}
			c := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Replicas: 2, Steady: true, Node: node})
			survivor, witness := c.Nodes[1-victim], c.Nodes[2] // on Redis 7.0, one node alone declares no other dead
			await := func(n *testserver.Redis, subcommand, text string) {
				polltest.Until(t, text, func() bool { return strings.Contains(fmt.Sprintf("%s", n.Do("CLUSTER", subcommand)), text) })
			}
			id := func(n *testserver.Redis) string { return n.Do("CLUSTER", "MYID").(string) }
			for _, n := range c.Nodes {
				await(n, "SLOTS", id(c.Nodes[1]))
				await(n, "SLOTS", id(c.Nodes[2]))
			}
			url := "redis+cluster://" + survivor.Addr
			noFailure(t, verdict(t, url, "REDIS-NODES", doctor.Pass, "durable", doctor.Yes))

			c.Nodes[victim].Kill()
			if role == "master" {
				runOnAll(t, c.Nodes[1:], "ACL SETUSER default -cluster|shards") // as on Redis 6; that reply keeps the old master
				survivor.Do("CLUSTER", "FAILOVER", "TAKEOVER")
				await(witness, "NODES", "myself,slave "+id(survivor))
				awaitReplication(t, witness, "master_link_status:up", 1)
			}
			runOnAll(t, []*testserver.Redis{survivor, witness}, "CONFIG SET cluster-node-timeout 500")
			await(survivor, "NODES", role+",fail ")
			runOnAll(t, []*testserver.Redis{survivor, witness}, "CONFIG SET cluster-node-timeout 60000")
			polltest.Until(t, "only the victim is missed", func() bool { return strings.Count(survivor.Do("CLUSTER", "NODES").(string), ",fail") == 1 })
			await(survivor, "INFO", "cluster_state:ok")
			noFailure(t, verdict(t, url, "REDIS-NODES", doctor.Unknown, "durable", doctor.Unsure))
		})
	}
}

func TestUnseenRedlockNode(t *testing.T) {
	t.Parallel()
	var url string
	var last *testserver.Redis
	for range 3 {
		last = testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--appendonly yes --appendfsync always")})
		url += " redis://" + last.Addr
	}
	verdict(t, url, "QUORUM-SETTINGS", doctor.Pass, "durable", doctor.Yes)
	last.Kill()
	r := verdict(t, url, "QUORUM-SETTINGS", doctor.Unknown, "durable", doctor.Unsure)
	expect(t, r, "QUORUM-INDEPENDENCE", doctor.Unknown)
	expect(t, r, "QUORUM-CLOCKS", doctor.Unknown)
}

func TestUnseenPostgresStandby(t *testing.T) {
	t.Parallel()
	primary := testserver.StartPostgres(t)
	at := func(hosts ...string) string { return "postgres://postgres@" + strings.Join(hosts, ",") + "/postgres" }
	set := func(o operator, name, value string) {
		o.run("ALTER SYSTEM SET " + name + " = '" + value + "', then SELECT pg_reload_conf()")
		o.await("current_setting('" + name + "') = '" + value + "'")
	}
	want := func(url string, status doctor.Status, exclusive doctor.Answer) {
		t.Helper()
		verdict(t, url, "SQL-REPLICAS", status, "exclusive", exclusive)
	}
	o := operate(t, "pgx", at(primary.Addr))
	o.createTables(sqlstore.PostgreSQL)
	standby := testserver.StartStandby(t, primary)
	o.await("count(*) = 1 AND min(state) = 'streaming' FROM pg_stat_replication")
	set(o, "fsync", "on")
	both := at(primary.Addr, standby.Addr)
	for _, c := range []struct {
		names     string
		status    doctor.Status
		exclusive doctor.Answer
	}{
		{`first 1 ("WalReceiver")`, doctor.Pass, doctor.Yes},
		{"misspelt", doctor.Fail, doctor.No},
		{"ANY 2 (*)", doctor.Fail, doctor.No},
		{"gone, walreceiver", doctor.Unknown, doctor.Unsure},
		{"", doctor.Warn, doctor.No},
	} {
		set(o, "synchronous_standby_names", c.names)
		want(both, c.status, c.exclusive)
	}
	set(operate(t, "pgx", at(standby.Addr)), "primary_conninfo", "")
	o.await("count(*) = 0 FROM pg_stat_replication")
	want(both, doctor.Unknown, doctor.Unsure)
	standby.Kill()
	want(both, doctor.Unknown, doctor.Unsure)
	want(at(primary.Addr, testserver.StartProxy(t, primary.Addr).Addr), doctor.Pass, doctor.Yes)
	o.run("SELECT pg_create_physical_replication_slot('standby')")
	want(at(primary.Addr), doctor.Unknown, doctor.Unsure)
}

func TestUnseenNATSHost(t *testing.T) {
	t.Parallel()
	const users = `authorization { timeout: 60, users: [
		{user: app, password: p}
		{user: deaf, password: p, permissions: {subscribe: "_INBOX.>"}}
	]}`
	one, two := natsWith(t, users), natsWith(t, users)
	alias, dead := testserver.StartProxy(t, one), testserver.StartProxy(t, one)
	dead.Refuse()
	for name, c := range map[string]struct {
		user, second string
		partition    doctor.Answer
	}{
		"a second address":                   {"app", alias.Addr, doctor.Yes},
		"a second address, without messages": {"deaf", alias.Addr, doctor.Yes},
		"a second server, without messages":  {"deaf", two, doctor.Unsure},
		"a host that is down":                {"app", dead.Addr, doctor.Unsure},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := examine(t, "nats://"+c.user+":p@"+one+","+c.second)
			expect(t, r, "NATS-REPLICAS", doctor.Fail) // the servers are standalone
			if got := exclusion(r, doctor.Partition); got != c.partition {
				t.Errorf("got exclusion %s in a partition, want %s", got, c.partition)
			}
		})
	}
}

func TestUnseenS3LifecycleRules(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		setting   string
		status    int
		code      string
		lifecycle doctor.Status
		exclusive doctor.Answer
	}{
		{"lifecycle", http.StatusNotFound, "NoSuchLifecycleConfiguration", doctor.Pass, doctor.Yes},
		{"lifecycle", http.StatusForbidden, "AccessDenied", doctor.Unknown, doctor.Unsure},
		{"lifecycle", http.StatusBadRequest, "InvalidRequest", doctor.Unknown, doctor.Unsure},
		{"lifecycle", http.StatusNotImplemented, "NotImplemented", doctor.Unknown, doctor.Yes}, // such a server has no rules
		{"versioning", http.StatusForbidden, "AccessDenied", doctor.Pass, doctor.Yes},
	} {
		t.Run(c.setting+" "+c.code, func(t *testing.T) {
			url := serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
				switch q := r.URL.Query(); {
				case q.Has(c.setting):
					s3test.Fail(w, c.status, c.code)
				case q.Has("lifecycle"):
					fmt.Fprint(w, "<LifecycleConfiguration/>")
				default:
					bucket.ServeHTTP(w, r)
				}
			})
			noFailure(t, verdict(t, url, "S3-LIFECYCLE", c.lifecycle, "exclusive", c.exclusive))
		})
	}
}

func TestUnseenKubernetesQuorum(t *testing.T) {
	t.Parallel()
	url := serveKubernetes(t, 1)
	for promise, want := range map[string]doctor.Answer{"quorum": doctor.Unsure, "exclusive": doctor.Yes, "durable": doctor.Yes} {
		noFailure(t, verdict(t, url, "KUBERNETES-KEYS", doctor.Pass, promise, want))
	}
}

// diskDir returns a temporary directory on a disk. Many systems keep /tmp in memory.
func diskDir(t *testing.T) string {
	if dir := t.TempDir(); !doctor.InMemory(dir) {
		return dir
	}
	dir, err := os.MkdirTemp("/var/tmp", "pawl-doctor")
	noError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

func TestTmpfsIsNotDurable(t *testing.T) {
	t.Parallel()
	mounts, _ := os.ReadFile("/proc/mounts") // only Linux has it
	if !strings.Contains(string(mounts), " /dev/shm tmpfs ") {
		t.Skip("needs a tmpfs at /dev/shm")
	}
	const path = "/dev/shm/pawl-doctor-test" // the doctor does not create it
	verdict(t, "file://"+path, "FILE-SYSTEM", doctor.Warn, "durable", doctor.No)
	verdict(t, "sqlite://"+path, "SQL-FLUSH", doctor.Warn, "durable", doctor.No)
	verdict(t, "sqlite://"+path, "SQL-TABLES", doctor.Pass, "durable", doctor.Yes, func(o *doctor.Options) { o.ServerOnly = true })
}
