package doctor_test

import (
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestZooKeeper(t *testing.T) {
	t.Parallel()
	s := testserver.StartZooKeeper(t, 1)[0]
	url := "zk://" + s.Addr
	const tick = "?tick=100ms"
	r := soon(t, url+tick, "PROBE", doctor.Pass, probing)
	for _, f := range r.Findings {
		if f.Status != doctor.Pass && f.ID != "ZOOKEEPER-ENSEMBLE" && f.ID != "LATENCY" {
			t.Errorf("a server in order: got %+v, want it to pass", f)
		}
	}
	expect(t, r, "ZOOKEEPER-ENSEMBLE", doctor.Warn)
	if do := expect(t, examine(t, url+"?tick=50ms"), "ZOOKEEPER-TICK", doctor.Fail); do != "add tick=100ms to the URL" {
		t.Errorf("ticks that are longer than one thinks: got %q to be done, want the right one", do)
	}
	do := expect(t, examine(t, url+tick, ttl(40*time.Second)), "ZOOKEEPER-SESSION", doctor.Fail)
	session := strings.TrimSuffix(strings.TrimPrefix(do, "add "), " to the URL")
	soon(t, url+tick+"&"+session, "PROBE", doctor.Pass, ttl(40*time.Second), probing)
	expect(t, examine(t, url+tick+"&"+session, ttl(40*time.Second)), "ZOOKEEPER-SESSION", doctor.Pass)
	if do := expect(t, examine(t, url+tick, ttl(time.Hour)), "ZOOKEEPER-SESSION", doctor.Fail); !strings.HasPrefix(do, "set maxSessionTimeout=") {
		t.Errorf("a TTL beyond what servers permit: got %q to be done, want their setting", do)
	}

	guarded := "zk://locker:secret@" + s.Addr + "/guarded" + tick
	soon(t, guarded, "PROBE", doctor.Pass, probing)
	expect(t, examine(t, guarded), "ZOOKEEPER-ACL", doctor.Pass)
	if do := expect(t, examine(t, url+"/guarded"+tick), "ZOOKEEPER-ACL", doctor.Fail); !strings.HasPrefix(do, "put a user") {
		t.Errorf("without a user: got %q to be done, want one in the URL", do)
	}
	if do := expect(t, examine(t, strings.Replace(guarded, "secret", "wrong", 1)), "ZOOKEEPER-ACL", doctor.Fail); !strings.Contains(do, "password") {
		t.Errorf("a wrong password: got %q to be done, want it to be checked", do)
	}

	// Without the admin permission, the server hides each user's digest.
	raw, _, err := zk.Connect([]string{s.Addr}, time.Minute, zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	const cdrw = zk.PermAll &^ zk.PermAdmin
	for root, test := range map[string]struct {
		acl  []zk.ACL
		want doctor.Status
	}{
		"/cdrw": {zk.DigestACL(cdrw, "locker", "secret"), doctor.Pass},
		"/ip":   {[]zk.ACL{{Perms: cdrw, Scheme: "ip", ID: "127.0.0.1"}}, doctor.Pass},
		"/two":  {append(zk.WorldACL(zk.PermRead), zk.DigestACL(cdrw&^zk.PermRead, "locker", "secret")...), doctor.Pass},
		"/drw":  {zk.WorldACL(cdrw &^ zk.PermCreate), doctor.Fail},
		"/crw":  {zk.WorldACL(cdrw &^ zk.PermDelete), doctor.Fail},
		"/cdw":  {zk.WorldACL(cdrw &^ zk.PermRead), doctor.Fail},
	} {
		if _, err := raw.Create(root, nil, 0, test.acl); err != nil {
			t.Fatal(err)
		}
		if f := of(examine(t, strings.Replace(guarded, "/guarded", root, 1)), "ZOOKEEPER-ACL"); f.Status != test.want {
			t.Errorf("%s: got %+v, want %s", root, f, test.want)
		}
	}
	if _, st, err := raw.Exists("/two"); err != nil || st.Cversion != 0 {
		t.Errorf("the root after an exam: got %+v, %v, want no change", st, err)
	}
}

// This test is not parallel, because the election of three servers already loads the machine.
func TestZooKeeperEnsemble(t *testing.T) {
	var addrs []string
	const noElectionAfterAFreeze = "syncLimit=600"
	servers := testserver.StartZooKeeper(t, 3, noElectionAfterAFreeze, "localSessionsEnabled=true", "localSessionsUpgradingEnabled=true") // a new session is known only to its own server
	for _, s := range servers {
		addrs = append(addrs, s.Addr)
	}
	url := "zk://" + strings.Join(addrs, ",") + "?tick=100ms"
	r := soon(t, url, "ZOOKEEPER-ENSEMBLE", doctor.Pass)
	if p := r.Promises; p.Exclusive.Answer != doctor.Yes || p.Quorum.Answer != doctor.Yes {
		t.Errorf("three servers: got the promises %+v, want all", p)
	}
	soon(t, url, "PROBE", doctor.Pass, probing)
	verdict(t, "zk://"+addrs[0]+"?tick=100ms", "ZOOKEEPER-ENSEMBLE", doctor.Warn, "quorum", doctor.Yes)
	for _, s := range servers {
		if mode, err := s.Mode(); err == nil && mode == "follower" {
			s.Stop() // it accepts connections, but never responds
			defer s.Continue()
			break
		}
	}
	soon(t, url, "ZOOKEEPER-ENSEMBLE", doctor.Warn)
}
