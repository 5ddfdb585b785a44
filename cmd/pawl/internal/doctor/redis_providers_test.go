package doctor_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestServersThatAreOnlyLikeRedis(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	like := func(quirk testserver.Quirk) string {
		s.Do("SCRIPT", "FLUSH")
		return "redis://" + testserver.StartLookalike(t, s.Addr, quirk) + "?read_timeout=1m"
	}
	passes := func(t *testing.T, url string) {
		r := soon(t, url, "PROBE", doctor.Pass, probing)
		for _, id := range []string{"REDIS-SCRIPTING", "REDIS-ACL", "REDIS-WRITES", "REDIS-ROLE", "REDIS-RETENTION"} {
			expect(t, r, id, doctor.Pass)
		}
	}
	t.Run("scripts need a key", func(t *testing.T) { passes(t, like(testserver.NeedsKey)) })
	t.Run("strict keys", func(t *testing.T) { passes(t, like(testserver.HasStrictKeys)) })
	t.Run("no flags", func(t *testing.T) { passes(t, like(testserver.RefusesScripts(`^#!`, "ERR no way"))) })
	t.Run("no TIME", func(t *testing.T) {
		if f := of(examine(t, like(testserver.HidesTime)), "REDIS-SCRIPTING"); f.Status != doctor.Fail || !strings.Contains(f.What, "TIME") {
			t.Errorf("got %+v, want a failure that names TIME", f)
		}
	})
	t.Run("no slot counters", func(t *testing.T) {
		soon(t, like(func(words []string) []string {
			if slices.ContainsFunc(words, func(w string) bool { return strings.HasPrefix(w, "pawl.fence:{lock:%") }) {
				return testserver.Refusal("ERR keys of several shards")
			}
			return words
		}), "REDIS-RETENTION", doctor.Warn)
	})
	t.Run("Kvrocks with strict keys", func(t *testing.T) {
		passes(t, "redis://"+testserver.StartKvrocks(t, "--lua-strict-key-accessing", "yes").Addr)
	})
	t.Run("Kvrocks", func(t *testing.T) {
		url := "redis://" + testserver.StartKvrocks(t).Addr
		passes(t, url)
		r := examine(t, url+"?quarantine=1m")
		expect(t, r, "REDIS-VERSION", doctor.Warn)
		expect(t, r, "REDIS-QUARANTINE", doctor.Fail)
	})
}

// Redis 6 can't be asked for rights, so the doctor tries each command.
func TestAMissingRightOnRedis6(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Version: "6.2", Args: strings.Fields("--user u on >p ~* &* +@all -del")})
	if f := of(soon(t, "redis://u:p@"+s.Addr, "REDIS-ACL", doctor.Fail), "REDIS-ACL"); !strings.HasSuffix(f.What, ": +del") {
		t.Errorf("got %+v, want a failure that names only +del", f)
	}
}

func TestARenamedTIMEIsNoMissingRight(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--rename-command", "TIME", "other"}})
	r := soon(t, "redis://"+s.Addr, "REDIS-SCRIPTING", doctor.Fail)
	if do := expect(t, r, "REDIS-SCRIPTING", doctor.Fail); !strings.Contains(do, "rename-command") {
		t.Errorf("got the advice %q, want one that names rename-command", do)
	}
	expect(t, r, "REDIS-ACL", doctor.Pass)
}

func TestTwoRedisMastersBehindOneAddress(t *testing.T) {
	t.Parallel()
	start := func() string {
		return testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--user blind on >p ~* &* +@all -info")}).Addr
	}
	a, b := start(), start()
	two := testserver.StartRoundRobin(t, a, b)
	for _, r := range []*doctor.Report{
		soon(t, "redis://"+two, "REDIS-ROLE", doctor.Fail),
		soon(t, "redlock://"+two+","+start()+","+start(), "REDIS-ROLE", doctor.Fail),
	} {
		if got := exclusion(r, doctor.Partition); got != doctor.No {
			t.Errorf("%s: got exclusion %s, want none", r.Store, got)
		}
	}
	probeFails(t, "redis://blind:p@"+two+"?quarantine=off", "two masters") // without INFO
	expect(t, soon(t, "redis://"+testserver.StartRoundRobin(t, a, a), "PROBE", doctor.Pass, probing), "REDIS-ROLE", doctor.Pass)

	narrow := testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--user default on nopass ~other:* &* +@all -eval")})
	soon(t, "redis://"+testserver.StartRoundRobin(t, a, narrow.Addr), "REDIS-ROLE", doctor.Fail)
}

func TestSentinelsWhoseCertificateHasNoIPAddress(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificatesWithoutIP(t)
	start := func() string {
		s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true, Server: testserver.RedisOptions{TLS: certs}})
		return strings.Replace(s.Addrs()[0], "127.0.0.1", "localhost", 1)
	}
	url, rest := "rediss+sentinel://"+start(), "/mymaster?ca="+certs.CA+"&cert="+certs.ClientCert+"&key="+certs.ClientKey
	soon(t, url+rest, "REDIS-NODES", doctor.Pass)
	if f := of(soon(t, url+","+start()+rest, "REDIS-NODES", doctor.Fail), "REDIS-NODES"); !strings.Contains(f.What, "two unrelated masters") {
		t.Errorf("got %+v, want the two masters", f)
	}
}
