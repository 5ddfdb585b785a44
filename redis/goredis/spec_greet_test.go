package goredis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// These are the masters of the table. The script runs on the one named new.
const (
	oldMaster = "aaaaaaaaaaaaaaaa:aaaaaaaa"
	newMaster = "bbbbbbbbbbbbbbbb:bbbbbbbb"
)

// These are what INFO says, with spaces for newlines. The first occurrence of a field counts.
const (
	anyMaster = " role:master master_replid:bbbbbbbbbbbbbbbbbb master_replid2:0000 run_id:bbbbbbbbbb connected_slaves:0 aof_enabled:0 uptime_in_seconds:1 total_net_repl_input_bytes:0"
	longUp    = " uptime_in_seconds:900"
	logged    = " aof_enabled:1"
	promoted  = " master_replid2:aaaa total_net_repl_input_bytes:9" + longUp
	restored  = " master_replid2:aaaa connected_slaves:1" + longUp // from the snapshot of a master with replicas
)

// A greetTest is a row of the specification of greet.lua. Times are in seconds from now.
type greetTest struct {
	name   string
	info   string
	marker string         // "" for none
	roll   map[string]int // the last beats
	absent []string       // those of roll that are absent
	first  string         // a client whose first greeting arrives just before

	known         string
	seen, ago     int
	longest       int // 30 if 0
	entry         string
	leaves        bool
	checked, says string

	want string // "look intact removed" with two digits, "nameless", the pause as "why earliest latest", or "" for none
	on   string // the roll afterwards, with ! before the absent
}

// markerOf returns a marker without a pause, written a second ago.
func markerOf(master string, replicas int) string {
	return fmt.Sprintf("%s US-900 US-900 0 30000000 US-1 US-1 %d grace", master, replicas)
}

func greetTests() []greetTest {
	old, ours := markerOf(oldMaster, 1), markerOf(newMaster, 0)
	calling := newMaster + " US-5 US-5 US-3 30000000 US-1 US-1 0 grace"
	return []greetTest{
		{name: "a new server has a grace", want: "new 1.5 1.5", on: "me"},
		{name: "an old server without a marker has none", info: longUp, on: "me"},
		{name: "a flushed server has none", info: " cmdstat_flushdb:calls=1,", on: "me"},
		{name: "a flush that was rejected does not count", info: " cmdstat_flushdb:calls=0,", want: "new 1.5 1.5", on: "me"},
		{name: "a promoted server without a marker has a grace", info: promoted, want: "grace 1.5 1.5", on: "me"},
		{name: "a first replica starts no pause", info: longUp, marker: markerOf("aaaaaaaaaaaaaaaa:bbbbbbbb", 0), roll: map[string]int{"you": -1}, on: "me you"},
		{name: "without a run ID, every new ID is a restart", info: " run_id:" + logged, marker: markerOf("aaaaaaaaaaaaaaaa:0", 0), roll: map[string]int{"you": -1}, want: "grace 1.5 1.5", on: "!you me"},
		{name: "a failback is a failover", info: promoted, marker: markerOf("aaaaaaaaaaaaaaaa:bbbbbbbb", 1), want: "partition 41 41", on: "me"},

		{name: "a restart calls the roll", marker: old, roll: map[string]int{"you": -1}, want: "grace 1.5 1.5", on: "!you me"},
		{name: "a restart from an append-only file needs no roll", info: logged, marker: old, want: "grace 1.5 1.5", on: "me"},
		{name: "a snapshot with an empty roll may lack locks", marker: old, want: "snapshot 31 31", on: "me"},
		{name: "a snapshot with replication data is no promotion", info: " master_replid2:aaaa", marker: old, want: "snapshot 31 31", on: "me"},
		{name: "the longest announced lease counts", marker: old, longest: 60, want: "snapshot 61 61", on: "me"},
		{name: "and so does that of an earlier client", marker: strings.Replace(old, "30000000", "60000000", 1), want: "snapshot 61 61", on: "me"},
		{name: "a second restart keeps the pause", info: logged, marker: oldMaster + " US-9 US-9 US+22 30000000 US-1 US-1 0 lost", want: "lost 22 22", on: "me"},

		{name: "a quick failover with a roll is planned", info: promoted, marker: old, roll: map[string]int{"you": -4}, want: "grace 1.5 1.5", on: "!you me"},
		{name: "a slow one may be a partition", info: promoted, marker: old, roll: map[string]int{"you": -6}, want: "partition 41 41", on: "!you me"},
		{name: "unless the old master is a replica now", info: " connected_slaves:1" + promoted, marker: old, want: "grace 1.5 1.5", on: "me"},
		{name: "one of two replicas is not enough", info: " connected_slaves:1" + promoted, marker: markerOf(oldMaster, 2), want: "partition 41 41", on: "me"},

		{name: "an absent client holds the pause", marker: calling, roll: map[string]int{"you": -6}, absent: []string{"you"}, want: "absent 0 26", on: "!you me"},
		{name: "until all leases have expired", marker: strings.ReplaceAll(calling, "US-5", "US-31"), roll: map[string]int{"you": -32}, absent: []string{"you"}, on: "me"},
		{name: "it must look for its leases first", marker: calling, roll: map[string]int{"me": -6}, absent: []string{"me"}, known: oldMaster, seen: -6, ago: 6, entry: "me", want: "look 1 0", on: "!me"},
		{name: "its check-in ends the pause", marker: calling, roll: map[string]int{"me": -6}, absent: []string{"me"}, known: oldMaster, seen: -6, ago: 6, entry: "me", checked: newMaster, on: "me"},
		{name: "a lost lease starts the full pause", marker: calling, roll: map[string]int{"me": -6}, absent: []string{"me"}, known: oldMaster, seen: -6, ago: 6, entry: "me", checked: newMaster, says: "lost", want: "lost 26 26", on: "me"},
		{name: "so does a lost beat", marker: calling, roll: map[string]int{"me": -7}, absent: []string{"me"}, known: oldMaster, seen: -6, ago: 6, entry: "me", checked: newMaster, want: "lost 26 26", on: "me"},
		{name: "it counts from when the witness last saw the old master", marker: calling, known: oldMaster, seen: -1, ago: 1, entry: "me", checked: newMaster, want: "lost 30 30", on: "me"},
		{name: "a late witness takes the others' tickets", marker: calling, roll: map[string]int{"you": -1}, known: oldMaster, seen: -6, ago: 6, entry: "me", checked: newMaster, want: "lost 26 26", on: "!you me"},
		{name: "a witness that comes after the full pause changes nothing", marker: ours, roll: map[string]int{"you": -1}, known: oldMaster, seen: -900, ago: 900, entry: "me", checked: newMaster, on: "you me"},
		{name: "a late copy of a first greeting is no check-in", marker: calling, roll: map[string]int{"me": -6}, absent: []string{"me"}, want: "absent 0 26", on: "!me"},
		{name: "but it is once all leases have expired", marker: ours, roll: map[string]int{"me": -32}, absent: []string{"me"}, on: "me"},
		{name: "a late copy of a first greeting replaces no lost beat", first: "me", known: oldMaster, seen: -2, ago: 2, entry: "me", checked: newMaster, want: "lost 31 31", on: "me"},
		{name: "a first greeting vouches for itself", marker: ours, first: "me", known: newMaster, entry: "me", on: "me"},
		{name: "an empty restart with a witness", known: oldMaster, seen: -2, ago: 2, entry: "me", checked: newMaster, want: "lost 31 31", on: "me"},

		{name: "a client that the old master has purged has lost nothing", info: logged, marker: old, known: oldMaster, seen: -20, ago: 20, entry: "me", checked: newMaster, want: "grace 1.5 1.5", on: "me"},
		{name: "but it hears that its entry is gone", info: logged, marker: old, known: oldMaster, seen: -20, ago: 20, entry: "me", want: "look 1 1"},
		{name: "it has lost nothing if it comes later", marker: calling + " " + oldMaster + " US-6", known: oldMaster, seen: -20, ago: 20, entry: "me", checked: newMaster, on: "me"},
		{name: "another client's heartbeat shows that too", info: logged, marker: strings.ReplaceAll(old, "US-1", "US-4"), roll: map[string]int{"you": -1}, known: oldMaster, seen: -2, ago: 2, entry: "me", checked: newMaster, want: "grace 1.5 1.5", on: "!you me"},
		{name: "but not that of a client of a still earlier master", info: logged, marker: strings.ReplaceAll(old, "US-1", "US-4"), roll: map[string]int{"you": -1}, absent: []string{"you"}, known: oldMaster, seen: -2, ago: 2, entry: "me", checked: newMaster, want: "lost 31 31", on: "!you me"},
		{name: "an entry that is newer than the data is lost", marker: calling + " " + oldMaster + " US-6", known: oldMaster, seen: -5, ago: 5, entry: "me", checked: newMaster, want: "lost 26 26", on: "me"},
		{name: "so is an older one if the clock was set back", info: logged, marker: strings.ReplaceAll(old, "US-1", "US+20"), known: oldMaster, seen: -2, ago: 2, entry: "me", checked: newMaster, want: "lost 31 31", on: "me"},
		{name: "so is that of another master", marker: calling + " cccccccccccccccc:cccccccc US-6", known: oldMaster, seen: -20, ago: 20, entry: "me", checked: newMaster, want: "lost 26 26", on: "me"},

		{name: "an idle restart whose replica has gone on counts from its start", info: restored + " sync_full:0", marker: old, want: "grace 1.5 1.5", on: "me"},
		{name: "a replica with a full copy may belong to a copy of the master", info: restored + " sync_full:1", marker: old, want: "snapshot 31 31", on: "me"},
		{name: "a missing replica may follow the real master", info: restored + " sync_full:0", marker: markerOf(oldMaster, 2), want: "snapshot 31 31", on: "me"},
		{name: "without any replica, nothing shows that the master has stopped", info: " connected_slaves:0" + restored + " sync_full:0", marker: markerOf(oldMaster, 0), want: "snapshot 31 31", on: "me"},

		{name: "a server whose IDs are zeros has no quarantine", info: " master_replid:0000 run_id:0", want: "nameless"},
		{name: "a replication ID of zeros leaves the run ID", info: " master_replid:0000 run_id:bbbbbbbbbbbbbbbb" + logged, marker: ours, on: "me"},
		{name: "the second one then shows no restart", info: " master_replid:0000 run_id:bbbbbbbbbbbbbbbb" + longUp, marker: old, want: "partition 41 41", on: "me"},
		{name: "a run ID of zeros is none", info: " run_id:00000000" + logged, marker: markerOf("aaaaaaaaaaaaaaaa:00000000", 0), want: "grace 1.5 1.5", on: "me"},

		{name: "after a flush a client looks for its leases", info: longUp, known: newMaster, seen: -1, entry: "me", want: "look 0 0"},
		{name: "but their loss starts no pause", info: longUp, known: newMaster, seen: -1, entry: "me", checked: newMaster, says: "lost", on: "me"},
		{name: "a sign-off", marker: ours, roll: map[string]int{"me": -1}, known: newMaster, seen: -1, entry: "me", leaves: true},
		{name: "the silent are forgotten", marker: ours, roll: map[string]int{"dead": -10, "you": -9}, on: "you me"},
		{name: "the declaration that nothing is held ends a pause", marker: old, says: "nothing-held", leaves: true},
		{name: "a clock that was set back does not prolong a pause", marker: newMaster + " US+900 US+900 US+931 30000000 US+900 US+900 0 lost", want: "lost 41 41", on: "me"},
	}
}

func TestGreetFollowsItsSpecification(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	rdb := goredis.NewClient(&goredis.Options{Addr: s.Addr, ReadTimeout: patience})
	defer rdb.Close()
	now := time.Now().Truncate(time.Second).Add(1000 * time.Hour)
	at := func(seconds int) int64 { return now.Add(time.Duration(seconds) * time.Second).UnixMicro() }

	for _, test := range greetTests() {
		t.Run(test.name, func(t *testing.T) {
			s.Do("FLUSHALL")
			if test.marker != "" {
				s.Do("SET", "marker", absolute(test.marker, now))
			}
			for name, beat := range test.roll {
				s.Do("ZADD", "roll", at(beat), name)
			}
			for _, name := range test.absent {
				s.Do("ZADD", "roll", -at(test.roll[name]), name)
			}
			seen, next := at(test.seen), "me"
			if test.known == "" {
				seen = 0
			}
			if test.leaves {
				next = ""
			}

			info := fmt.Sprintf("true, %q", strings.ReplaceAll(test.info+anyMaster, " ", "\r\n"))
			source := strings.Replace(readScript(t, "greet"), "pcall(redis.pcall, 'INFO', section)", info, 1)
			if test.first != "" {
				err := rdb.Eval(t.Context(), stopped(source, now), []string{"marker", "roll"}, "", 0, 0, 30_000_000, "", test.first, "", "", "").Err()
				if err != nil {
					t.Fatal(err)
				}
			}
			reply, err := rdb.Eval(t.Context(), stopped(source, now), []string{"marker", "roll"},
				test.known, seen, test.ago*1e6, max(test.longest, 30)*1e6, test.entry, next, test.checked, test.says, "").Slice()
			if err != nil {
				t.Fatal(err)
			}

			got := fmt.Sprint(reply)
			switch reply[0] {
			case int64(0):
				got = "nameless"
			case int64(1):
				fromNow := func(v any) float64 { return time.UnixMicro(v.(int64)).Sub(now).Seconds() }
				got = fmt.Sprint(reply[7], " ", fromNow(reply[5]), fromNow(reply[6]))
			case int64(2):
				got = fmt.Sprint("look ", reply[3], reply[4])
			}
			if reply[len(reply)-1] == "" {
				got = ""
			}
			var on []string
			for _, z := range rdb.ZRangeWithScores(t.Context(), "roll", 0, -1).Val() {
				on = append(on, map[bool]string{true: "!"}[z.Score < 0]+z.Member.(string))
			}
			if got != test.want || !sameWords(on, test.on) {
				t.Errorf("got %q with the roll %q, want %q with %q", got, on, test.want, test.on)
			}
		})
	}
}

func sameWords(got []string, want string) bool {
	return slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(strings.FieldsSeq(want)))
}

func TestLeftTellsAReleaseFromALoss(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	now := time.Now().Truncate(time.Second).Add(1000 * time.Hour)
	for _, test := range []struct {
		name, token, fence string
		want               int64
	}{
		{"the master has the grant", "US-29", "US-29::me", -1},
		{"it has a later grant too", "US-29", "US-1::you", -1},
		{"it lacks the grant", "US-29", "US-40::you", 0},
		{"it has no trace of the key", "US-29", "", 0},
		{"the lease may have expired", "US-30", "US-30::me", 0},
	} {
		s.Do("FLUSHALL")
		if test.fence != "" {
			s.Do("SET", "fence", absolute(test.fence, now))
		}
		reply := s.Do("EVAL", stopped(readScript(t, "left"), now), 3, "lock", "shares", "fence", "me", absolute(test.token, now), 30_000)
		if got := reply.([]any)[1]; got != test.want {
			t.Errorf("%s: got %v, want %d", test.name, got, test.want)
		}
	}
}

// Garnet's set_repl raises an error, and its replication ID is zeros.
func TestATicketWorksOnAServerWithoutSetRepl(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	onGarnet := func(name string) string {
		flags, body, _ := strings.Cut(readScript(t, name), "\n")
		return flags + `
local function garnet(call)
  return function(name, ...)
    if name ~= 'INFO' then return call(name, ...) end
    return (string.gsub(call(name, ...), 'master_replid:%x+', 'master_replid:' .. string.rep('0', 40)))
  end
end
local redis = setmetatable({call = garnet(redis.call), pcall = garnet(redis.pcall), set_repl = error}, {__index = redis})
` + body
	}

	reply := s.Do("EVAL", onGarnet("greet"), 2, "marker", "roll", "", 0, 0, 30_000_000, "", "me", "", "", "").([]any)
	seen, ticket := reply[1], reply[3]
	if got, err := s.Try("EVAL", onGarnet("beat"), 2, "marker", "roll", ticket, "me", seen); err != nil || got == int64(0) {
		t.Errorf("a heartbeat with the ticket %q: got %v, %v, want its time", ticket, got, err)
	}
}
