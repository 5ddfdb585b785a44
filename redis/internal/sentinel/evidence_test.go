package sentinel

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/redis/internal/resp"
	"github.com/pawlock/pawl/storeurl"
)

const (
	theMaster = "10.0.0.1:6379"
	replicaA  = "10.0.0.2:6379"
	replicaB  = "[::3]:6379"
)

var asked = time.Unix(1e9, 0)

func TestASentinelConfirmsItsMasterOnlyWithHalfOfAll(t *testing.T) {
	near, far := peer{heard: true, silence: 4 * time.Second}, peer{heard: true, silence: 4001 * time.Millisecond}
	view := func(peers ...peer) sentinelView {
		return sentinelView{master: theMaster, peers: peers, listsPeers: true}
	}
	for _, test := range []struct {
		name string
		view sentinelView
		want bool
	}{
		{"the only sentinel", view(), true},
		{"two of three", view(near, far), true},
		{"one of three", view(far, far), false},
		{"half of four", view(near, far, far), true},
		{"one of two", view(far), true},
		{"one of four", view(far, far, far), false},
		{"three of five", view(near, near, far, far), true},
		{"restarted behind a partition", view(peer{}, peer{}), false},
		{"it hides its peers", sentinelView{master: theMaster}, false},
		{"it names another master", sentinelView{master: replicaA, listsPeers: true}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			var e evidence
			e.noteSentinel(test.view, asked)
			if got := e.trusts(theMaster, asked); got != test.want {
				t.Errorf("got trust: %t, want %t", got, test.want)
			}
		})
	}
}

func TestHalfIsTooFewForASentinelThatKnowsFewerThanTheURL(t *testing.T) {
	oneOfTwo := sentinelView{master: theMaster, peers: []peer{{}}, listsPeers: true}
	for listed, want := range map[int]bool{2: true, 3: false} {
		e := evidence{listed: listed}
		if got := e.noteSentinel(oneOfTwo, asked); got != want {
			t.Errorf("%d listed: got trust: %t, want %t", listed, got, want)
		}
	}
}

// A partition can begin between the election of a leader and its announcement of the new master.
func TestHalfIsTooFewUntilTheOtherServersAreKnownAsReplicas(t *testing.T) {
	array := func(items ...string) string { return fmt.Sprintf("*%d\r\n%s", len(items), strings.Join(items, "")) }
	words := func(all ...string) string {
		for i, w := range all {
			all[i] = fmt.Sprintf("$%d\r\n%s\r\n", len(w), w)
		}
		return array(all...)
	}
	for _, test := range []struct {
		name, replicas string
		want           bool
	}{
		{"a replica has died", array(words("runid", "a", "role-reported", "slave")), true},
		{"the earlier master is silent", array(words("runid", "", "role-reported", "slave")), false},
		{"it still is a master", array(words("runid", "a", "role-reported", "master")), false},
		{"the sentinel hides the replicas", "-NOPERM\r\n", false},
	} {
		responses := words() + test.replicas + array(words("ip", "10.0.0.1")) + words("10.0.0.2", "6379")
		conn := struct {
			io.Reader
			io.Writer
		}{strings.NewReader(responses), io.Discard}
		view, err := askSentinel(conn, &storeurl.URL{Path: "m"})
		if err != nil {
			t.Fatal(err)
		}
		if got := new(evidence).noteSentinel(view, asked); got != test.want {
			t.Errorf("%s: got trust: %t, want %t", test.name, got, test.want)
		}
	}
}

func TestReplicasConfirmTheirMasterOnlyTogether(t *testing.T) {
	a := func(state string, lag int) string {
		return fmt.Sprintf("role:master\r\nslave0:ip=10.0.0.2,port=6379,state=%s,offset=1,lag=%d\r\n", state, lag)
	}
	const b, spare = "slave1:ip=::3,port=6379,state=online,offset=1,lag=0\r\n", "slave1:ip=10.0.0.9,port=6379,state=online,offset=1,lag=0\r\n"
	both := []string{replicaA, replicaB}
	for _, test := range []struct {
		name   string
		listed []string
		info   string
		want   bool
	}{
		{"all are current", both, a("online", 2) + b, true},
		{"one lags", both, a("online", 3) + b, false},
		{"one is still syncing", both, a("wait_bgsave", 0) + b, false},
		{"one is gone", both, a("online", 0), false},
		{"another has taken its place", both, a("online", 0) + spare, false},
		{"none is listed", nil, a("online", 0), false},
	} {
		t.Run(test.name, func(t *testing.T) {
			var e evidence
			e.noteSentinel(sentinelView{replicas: test.listed, listsReplicas: true}, asked)
			e.noteSentinel(sentinelView{}, asked) // a refusal leaves the list as it was
			e.noteInfo(theMaster, test.info, asked)
			if got := e.trusts(theMaster, asked); got != test.want {
				t.Errorf("got trust: %t, want %t", got, test.want)
			}
		})
	}
}

// A sentinel counts a replica with replica-announced no, and may promote it, but does not list it.
func TestAHiddenReplicaMustFollowItsMasterToo(t *testing.T) {
	const (
		master   = "*2\r\n$10\r\nnum-slaves\r\n$1\r\n2\r\n"
		replicas = "*1\r\n*4\r\n$2\r\nip\r\n$8\r\n10.0.0.2\r\n$4\r\nport\r\n$4\r\n6379\r\n"
		refusal  = "-NOPERM\r\n"
		listed   = "slave0:ip=10.0.0.2,port=6379,state=online,offset=1,lag=0\r\n"
		hidden   = "slave1:ip=10.0.0.3,port=6379,state=online,offset=1,lag=0\r\n"
	)
	conn := struct {
		io.Reader
		io.Writer
	}{strings.NewReader(master + replicas + refusal + refusal), io.Discard}
	view, err := askSentinel(conn, &storeurl.URL{Path: "m"})
	if err != nil {
		t.Fatal(err)
	}
	for info, want := range map[string]bool{listed: false, listed + hidden: true} {
		var e evidence
		e.noteSentinel(view, asked)
		e.noteInfo(theMaster, info, asked)
		if got := e.trusts(theMaster, asked); got != want {
			t.Errorf("%q: got trust: %t, want %t", info, got, want)
		}
	}
}

func TestEvidenceCoversTheRequestsOfTwoSeconds(t *testing.T) {
	var e evidence
	view := sentinelView{master: theMaster, listsPeers: true}
	e.noteSentinel(view, asked)
	e.noteSentinel(view, asked.Add(-time.Minute)) // a late response
	for after, want := range map[time.Duration]bool{-time.Minute: true, 2 * time.Second: true, 2*time.Second + 1: false} {
		if got := e.trusts(theMaster, asked.Add(after)); got != want {
			t.Errorf("a request %v after the confirmation: got trust: %t, want %t", after, got, want)
		}
	}
}

func TestAPeerThatHasNeverRepliedIsNotHeard(t *testing.T) {
	for _, test := range []struct {
		name, hello, replied, pinged string
		want                         bool
	}{
		{"no ping is pending", "900", "0", "0", true},
		{"a ping is pending", "900", "1003", "1", true},
		{"since the start", "1500", "1501", "1500", false},
		{"no time of a hello", "", "500", "0", false},
	} {
		var entry resp.Reply
		for _, text := range []string{"last-hello-message", test.hello, "last-ok-ping-reply", test.replied, "last-ping-sent", test.pinged} {
			entry.Items = append(entry.Items, resp.Reply{Text: text})
		}
		if got := readPeer(entry).heard; got != test.want {
			t.Errorf("%s: got heard: %t, want %t", test.name, got, test.want)
		}
	}
}
