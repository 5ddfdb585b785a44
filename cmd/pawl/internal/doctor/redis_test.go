package doctor_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The doctor finds each bad setting, and its advice fixes the setting.
func TestWhatIsToBeDoneMendsTheServer(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + s.Addr
	healthy := examine(t, url)
	for _, f := range healthy.Findings {
		if f.Status != doctor.Pass && f.ID != "REDIS-AOF" && f.ID != "LATENCY" {
			t.Errorf("a server in order: got %+v, want it to pass", f)
		}
	}
	url += "?quarantine=off" // or the disk's settings would not matter
	const cost = " (this slows all writes; if the server has other data too, see REDIS-QUARANTINE instead)"
	for _, test := range []struct {
		id     string
		status doctor.Status
		spoil  string
		do     string // the expected advice, or "" for any command that fixes it
	}{
		{"REDIS-EVICTION", doctor.Fail, "CONFIG SET maxmemory-policy allkeys-lru", "CONFIG SET maxmemory-policy noeviction"},
		{"REDIS-EVICTION", doctor.Fail, "CONFIG SET maxmemory-policy volatile-ttl maxmemory 1gb", "CONFIG SET maxmemory-policy noeviction"},
		{"REDIS-MEMORY", doctor.Fail, "CONFIG SET maxmemory 100", ""},
		{"REDIS-AOF", doctor.Warn, "CONFIG SET appendonly no", "CONFIG SET appendonly yes appendfsync always" + cost},
		{"REDIS-AOF-FSYNC", doctor.Warn, "CONFIG SET appendfsync everysec", "CONFIG SET appendfsync always" + cost},
		{"REDIS-AOF-FSYNC", doctor.Warn, "CONFIG SET no-appendfsync-on-rewrite yes", "CONFIG SET no-appendfsync-on-rewrite no"},
	} {
		run(t, s, test.spoil)
		do := expect(t, examine(t, url), test.id, test.status)
		if test.do != "" && do != test.do {
			t.Errorf("after %s: got %q to be done, want %q", test.spoil, do, test.do)
		}
		run(t, s, strings.TrimSuffix(do, cost))
		expect(t, examine(t, url), test.id, doctor.Pass)
	}
}

// A server whose persistence was enabled only with CONFIG SET loses its data in a restart. The doctor
// can't distinguish it from one that was started that way, so it always mentions that condition.
func TestTheDiskIsWorthWhatTheConfigurationSays(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	run(t, s, "CONFIG SET appendonly yes appendfsync always")
	if f := of(examine(t, "redis://"+s.Addr), "REDIS-AOF"); !strings.Contains(f.What, "survive a restart only if the server's configuration sets it too") {
		t.Errorf("got %+v, want what it depends on", f)
	}
	s.Do("SET", "lock:held", "x", "PX", "60000")
	s.Kill()
	s.Start()
	if left := s.Do("EXISTS", "lock:held"); left != int64(0) {
		t.Errorf("after a restart: got %v locks, want none, or the doctor is too careful", left)
	}
}

// Exclusion survives a restart only with the right persistence settings, or with a quarantine.
func TestExclusionAfterARestartTakesTheDiskOrAQuarantine(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + s.Addr
	off := url + "?quarantine=off"
	for _, test := range []struct {
		set, url         string
		want, exclusive  doctor.Answer
		durable, another doctor.Answer
	}{
		{"appendonly no", off, doctor.No, doctor.No, doctor.No, doctor.Yes},
		{"appendonly no", url, doctor.Yes, doctor.Yes, doctor.No, doctor.Yes},
		{"appendonly no", url + "?quarantine=30s", doctor.Yes, doctor.Yes, doctor.No, doctor.Yes},
		{"appendonly yes appendfsync everysec", off, doctor.No, doctor.No, doctor.No, doctor.Yes},
		{"appendfsync always", off, doctor.Yes, doctor.Yes, doctor.Yes, doctor.Yes},
		{"maxmemory 1gb maxmemory-policy allkeys-lru", url, doctor.No, doctor.No, doctor.Yes, doctor.No},
	} {
		run(t, s, "CONFIG SET "+test.set)
		r := examine(t, test.url)
		if got := exclusion(r, doctor.Restart); got != test.want {
			t.Errorf("%s, %s: got exclusion after a restart %s, want %s", test.set, test.url, got, test.want)
		}
		if got := exclusion(r, doctor.Partition); got != test.another {
			t.Errorf("%s, %s: got exclusion over a partition %s, want %s", test.set, test.url, got, test.another)
		}
		if p := r.Promises; p.Exclusive.Answer != test.exclusive || p.Durable.Answer != test.durable || p.Quorum.Answer != doctor.No || p.Fencing.Answer != doctor.Yes {
			t.Errorf("%s, %s: got the promises %+v, want exclusive %s and durable %s", test.set, test.url, p, test.exclusive, test.durable)
		}
	}
}

func TestATTLThatOutlastsThePauseIsNotExclusive(t *testing.T) {
	t.Parallel()
	url := "redis://" + testserver.StartRedis(t, testserver.RedisOptions{}).Addr
	for _, test := range []struct {
		query string
		ttl   time.Duration
		want  doctor.Answer
	}{
		{"", 120 * time.Second, doctor.Yes},
		{"", 121 * time.Second, doctor.No},
		{"?quarantine=5m", 121 * time.Second, doctor.Yes},
	} {
		r := examine(t, url+test.query, func(o *doctor.Options) { o.TTL = test.ttl })
		if got := r.Promises.Exclusive; got.Answer != test.want {
			t.Errorf("a TTL of %v with %q: got %+v, want %s", test.ttl, test.query, got, test.want)
		}
	}
}

func TestAllowedEvictionsAreAWarningAndNoPromise(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	for _, policy := range []string{"noeviction", "allkeys-lru"} {
		run(t, s, "CONFIG SET maxmemory-policy "+policy)
		r := examine(t, "redis://"+s.Addr+"?quarantine=30s&allow_eviction=true")
		expect(t, r, "REDIS-EVICTION", doctor.Warn)
		if got := r.Promises.Exclusive; got.Answer != doctor.No || !strings.Contains(got.Why, "a lock can have two holders") {
			t.Errorf("%s: got the promise %+v, want that two can hold a lock", policy, got)
		}
	}
}

func TestAnACLThatHidesTheSlotCounters(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	run(t, s, "ACL SETUSER u on >p &* +@all ~lock:a* ~pawl.*{lock:a*")
	url := "redis://u:p@" + s.Addr
	run(t, s, expect(t, examine(t, url), "REDIS-RETENTION", doctor.Warn))
	if f := of(examine(t, url), "REDIS-RETENTION"); f.Status != doctor.Pass || !strings.Contains(f.What, "retention=day") {
		t.Errorf("got %+v, want that it passes, and says when to choose the day", f)
	}
}

func TestAServerThatIsNearlyFullOfClients(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--maxclients", "40"}})
	expect(t, examine(t, "redis://"+s.Addr), "REDIS-CLIENTS", doctor.Pass)
	for range 32 {
		s.Client()
	}
	expect(t, examine(t, "redis://"+s.Addr), "REDIS-CLIENTS", doctor.Warn)
}

func TestSnapshotsThatFail(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--save", "3600 1"}})
	url := "redis://" + s.Addr
	dir := s.Do("CONFIG", "GET", "dir").([]any)[1].(string)
	inTheWay := filepath.Join(dir, "dump.rdb")
	if err := os.Mkdir(inTheWay, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Try("SAVE"); err == nil {
		t.Fatal("SAVE: got no error with a directory in its way")
	}
	s.Do("BGSAVE")
	polltest.Until(t, "the snapshot has failed", func() bool {
		return strings.Contains(s.Do("INFO", "persistence").(string), "rdb_last_bgsave_status:err")
	})
	expect(t, examine(t, url), "REDIS-RDB", doctor.Fail)
	s.Do("CONFIG", "SET", "stop-writes-on-bgsave-error", "no")
	expect(t, examine(t, url), "REDIS-RDB", doctor.Warn)
	if err := os.Remove(inTheWay); err != nil {
		t.Fatal(err)
	}
	s.Do("BGSAVE")
	polltest.Until(t, "the snapshot has succeeded", func() bool {
		return strings.Contains(s.Do("INFO", "persistence").(string), "rdb_last_bgsave_status:ok")
	})
	expect(t, examine(t, url), "REDIS-RDB", doctor.Pass)
}

// The doctor finds keys and scripts that others have left, and leaves no lock behind itself.
func TestAServerWithFewConnectionsLeftPassesItsChecks(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--maxclients", "5"}})
	report := examine(t, "redis://"+s.Addr)
	for _, id := range []string{"REDIS-SCRIPTING", "REDIS-ACL", "REDIS-WRITES", "REDIS-KEYS"} {
		expect(t, report, id, doctor.Pass)
	}
}

func TestAPrefixIsNoPattern(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	s.Do("SET", "app[1]:mine", "x", "EX", "3600")
	s.Do("SET", "app1:theirs", "x")
	if f := of(examine(t, "redis://"+s.Addr+"?prefix=app%5B1%5D:"), "REDIS-KEYS"); f.Status != doctor.Pass || !strings.HasPrefix(f.What, "1 lock ") {
		t.Errorf("got %+v, want only the lock under the prefix", f)
	}
}

func TestKeysAndScriptsOfOthers(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + s.Addr
	soon(t, url, "PROBE", doctor.Pass, probing)
	s.Do("SET", "lock:mine", "x", "PX", "60000")
	expect(t, examine(t, url), "REDIS-KEYS", doctor.Pass)
	s.Do("SET", "lock:for ever", "x")
	if f := of(examine(t, url), "REDIS-KEYS"); f.Status != doctor.Warn || !strings.Contains(f.What, `"for ever"`) || f.Do != "find out who created it: pawl show 'for ever'" {
		t.Errorf("a lock that never ends: got %+v, want its name", f)
	}
	s.Do("DEL", "lock:for ever")
	expect(t, examine(t, url), "REDIS-KEYS", doctor.Pass)

	c := s.Client()
	for i := range 1001 {
		if _, err := c.Do(t.Context(), "EVAL", fmt.Sprintf("return %d", i), 0); err != nil {
			t.Fatal(err)
		}
	}
	if do := expect(t, examine(t, url), "REDIS-SCRIPT-CACHE", doctor.Warn); !strings.HasSuffix(do, "SCRIPT FLUSH and CONFIG RESETSTAT") {
		t.Errorf("a thousand scripts: got %q to be done, want SCRIPT FLUSH", do)
	}
	s.Do("SCRIPT", "FLUSH")
	s.Do("CONFIG", "RESETSTAT")
	expect(t, examine(t, url), "REDIS-SCRIPT-CACHE", doctor.Pass)
	for _, k := range s.Do("KEYS", "*").([]any) {
		if k != "lock:mine" && !strings.HasPrefix(k.(string), "pawl.master:") && !strings.HasPrefix(k.(string), "pawl.fence:{lock:pawl-doctor/") && !strings.HasPrefix(k.(string), "pawl.done:{lock:pawl-doctor/") {
			t.Errorf("got the key %v after the examinations, want none but the marker and the last token of the probe", k)
		}
	}
}

// The server responds and reports no bad setting, but rejects all locks.
func TestAServerThatRefusesWrites(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "redis://" + s.Addr
	expect(t, examine(t, url), "REDIS-WRITES", doctor.Pass)
	for _, test := range []struct{ spoil, mend, says string }{
		{"CONFIG SET min-replicas-to-write 1", "CONFIG SET min-replicas-to-write 0", "NOREPLICAS"},
		{"CONFIG SET maxmemory 100", "CONFIG SET maxmemory 0", "OOM"},
	} {
		run(t, s, test.spoil)
		if f := of(examine(t, url), "REDIS-WRITES"); f.Status != doctor.Fail || !strings.Contains(f.What, test.says) {
			t.Errorf("after %s: got %+v, want it to fail with the server's words", test.spoil, f)
		}
		run(t, s, test.mend)
		expect(t, examine(t, url), "REDIS-WRITES", doctor.Pass)
	}
}
