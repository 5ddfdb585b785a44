package redistest

import (
	"cmp"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// Settings tests various server configurations. Under each, either locks work, or the first acquire
// is rejected.
func Settings(t *testing.T, o storeurl.Opener) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	const user = "--user u on >p &* +@all "
	for name, row := range map[string]struct {
		version, args string
		url           string // HOST stands for the server's address; the default is redis://HOST
		refused       error  // the expected error, or nil if locks work
		word          string // text that the error must contain
	}{
		"6.2":                {version: "6.2"},
		"8":                  {version: "8", args: "--io-threads 2"},
		"eviction with room": {args: "--maxmemory 1gb --maxmemory-policy volatile-lru --maxmemory-clients 5%"},
		"eviction on 6.2":    {version: "6.2", args: "--maxmemory 1gb --maxmemory-policy allkeys-lfu"},
		"lazy":               {args: "--hz 1 --dynamic-hz no --lazyfree-lazy-expire yes --lazyfree-lazy-user-del yes --lazyfree-lazy-server-del yes --appendonly yes"},
		"small and talkative": {args: "--databases 1 --hash-max-listpack-entries 0 --zset-max-listpack-entries 0 --proto-max-bulk-len 1mb " +
			"--client-query-buffer-limit 1mb --notify-keyspace-events KEA"},
		"hardened": {args: "--rename-command CONFIG a --rename-command CLIENT b --rename-command SCRIPT c --rename-command INFO d " +
			"--rename-command HELLO e --rename-command KEYS f --requirepass p", url: "redis://:p@HOST"},

		"writable replica":        {args: "--replicaof MASTER --replica-read-only no", refused: driver.ErrUnsupported, word: "replica-read-only"},
		"writable replica of 6.2": {version: "6.2", args: "--replicaof MASTER --replica-read-only no", refused: driver.ErrUnsupported, word: "replica-read-only"},
		"replicated scripts":      {version: "6.2", args: "--lua-replicate-commands no", refused: driver.ErrUnsupported, word: "lua-replicate-commands"},
		"no EVALSHA":              {args: "--rename-command EVALSHA a", refused: driver.ErrUnsupported, word: "rename-command"},
		"no TIME":                 {args: "--rename-command TIME a", refused: driver.ErrUnsupported, word: "rename-command"},
		"no PEXPIRE":              {args: "--rename-command PEXPIRE a", refused: fs.ErrPermission, word: "rename-command"},
		"no such database":        {args: "--databases 1", url: "redis://HOST/1", refused: driver.ErrUnsupported, word: "databases"},
		"no sentinel":             {url: "redis+sentinel://HOST/m", refused: driver.ErrUnsupported, word: "not a sentinel"},
		"no password":             {args: "--requirepass p", refused: fs.ErrPermission, word: "NOAUTH"},
		"wrong password":          {args: "--requirepass p", url: "redis://:q@HOST", refused: fs.ErrPermission, word: "WRONGPASS"},
		"no right to scripts":     {args: user + "~* -@scripting", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "evalsha"},
		"no right to keys":        {args: user + "~lock:*", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "key"},
		"no right to renew":       {args: user + "~* -pexpire", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "+pexpire"},
		"no right to INFO":        {args: user + "~* -info", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "a custom access policy with +info; or accept that two can hold a lock, with ?quarantine=off"},
		"no right to the roll":    {args: user + "~lock:* ~pawl.[^mr]*", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "~pawl.roll:*"},
		"no right to TIME":        {args: user + "~* -time", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "+time"},
		"no rights on 6.2":        {version: "6.2", args: user + "~* -pexpire -del -hset", url: "redis://u:p@HOST", refused: fs.ErrPermission, word: "name +del +pexpire +hset ("},
	} {
		t.Run(name, func(t *testing.T) {
			s := start(t, row.version, strings.Replace(row.args, "MASTER", "127.0.0.1 "+testserver.FreePort(t), 1))
			url := strings.Replace(cmp.Or(row.url, "redis://HOST"), "HOST", s.Addr, 1) + "?dial_timeout=1m"
			if row.refused != nil {
				storetest.Refused(t, open(t, o, url), row.refused, row.word)
				return
			}
			storetest.Run(t, func() driver.Backend { return open(t, o, url) })
		})
	}
	t.Run("eviction", func(t *testing.T) { eviction(t, o) })
	t.Run("wrong password of Redlock", func(t *testing.T) {
		acquireOnRedlock(t, o, "redlock://:q@"+strings.Join(three(t, "", "--requirepass p"), ","), fs.ErrPermission)
	})
	t.Run("twemproxy", func(t *testing.T) { twemproxy(t, o) })
}

// eviction checks that an evicted lock is not granted again, either to an existing client or to a new
// one.
func eviction(t *testing.T, o storeurl.Opener) {
	s := start(t, "", "--maxmemory-policy volatile-lru")
	url := "redis://" + s.Addr + "?dial_timeout=1m"
	b := open(t, o, url)
	if _, err := b.Acquire(patient(t), mutex("refused")); err != nil {
		t.Fatal(err)
	}
	s.Do("CONFIG", "SET", "maxmemory", "1")
	polltest.Until(t, "the lock is evicted", func() bool { return s.Do("DBSIZE") == int64(0) })
	s.Do("CONFIG", "SET", "maxmemory", "1gb")
	storetest.Refused(t, b, driver.ErrUnsupported, "maxmemory-policy")
	storetest.Refused(t, open(t, o, url), driver.ErrUnsupported, "maxmemory-policy")
}

func twemproxy(t *testing.T, o storeurl.Opener) {
	const program = "/usr/sbin/nutcracker"
	testserver.Require(t, "nutcracker", program)
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	addr, conf := "127.0.0.1:"+testserver.FreePort(t), filepath.Join(t.TempDir(), "proxy.yml")
	if err := os.WriteFile(conf, fmt.Appendf(nil, "locks:\n  listen: %s\n  redis: true\n  servers:\n   - %s:1\n", addr, s.Addr), 0o600); err != nil {
		t.Fatal(err)
	}
	proxy := exec.CommandContext(t.Context(), program, "-c", conf, "-a", "127.0.0.1", "-s", testserver.FreePort(t))
	if err := proxy.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { proxy.Wait() })
	polltest.Until(t, "the proxy listens", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	b := open(t, o, "redis://"+addr+"?dial_timeout=1m")
	_, errAcquire := b.Acquire(patient(t), mutex("k"))
	_, errInspect := b.Inspect(patient(t), "k", driver.Query{Limit: 1, AllowStale: true})
	var errList error
	for _, err := range b.List(patient(t), "") {
		errList = err
	}
	for i, err := range []error{errAcquire, errInspect, errList} {
		if err == nil || !strings.Contains(err.Error(), "proxy") {
			t.Errorf("call %d: got %v, want an error that names the proxy", i, err)
		}
	}
}
