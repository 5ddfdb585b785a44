package visitor_test

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A restore puts back the floor of a lock that was moved to etcd, whatever it does to the revision.
func TestTheEtcdRestoreStepsRaiseCopiedTokens(t *testing.T) {
	addr, bin := testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr, t.TempDir()
	etcdctl := testserver.EtcdProgram(t, "etcdctl", false)
	if err := testserver.BuildCLI(bin); err != nil {
		t.Fatal(err)
	}
	env := []string{
		"PATH=" + bin + ":" + os.Getenv("PATH"), "PAWL_URL=etcd://" + addr + "/app/", "PREFIX=app/",
		"ETCDCTL_ENDPOINTS=" + addr, "ETCDCTL_COMMAND_TIMEOUT=2m", "ETCDCTL_DIAL_TIMEOUT=2m",
	}
	tokenAfterRestore := func(steps string) uint64 {
		run(t, bin, env, etcdctl, "put", "app/%pawl/floor/my job%2F1", "1700000000000000")
		run(t, bin, env, "sh", "-ec", steps)
		token, err := strconv.ParseUint(strings.TrimSpace(run(t, bin, env, "sh", "-c", "pawl run -q 'my job/1' -- printenv PAWL_FENCE")), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	_, section, _ := strings.Cut(read(t, "../..", "docs/stores/etcd.md"), "## Restore a backup\n")
	steps := slices.DeleteFunc(blocks(section), func(b block) bool { return b.lang != "sh" })
	if len(steps) != 1 {
		t.Fatalf("got %d shell blocks, want one", len(steps))
	}
	if without, with := tokenAfterRestore("true"), tokenAfterRestore(steps[0].text); with < without+1e8 {
		t.Errorf("got the token %d, want one far above %d, which was issued after the backup", with, without)
	}
	for fault, setup := range map[string]string{
		"no PREFIX":         "unset PREFIX",
		"a failing listing": "etcdctl() { return 1; }",
		"one failing write": `etcdctl() { case "$1 $2" in "get --prefix") printf 'a\n\nb\n' ;; get*) echo 1 ;; "put a") return 1 ;; esac; }`,
	} {
		if got := run(t, bin, env, "sh", "-c", setup+"\n"+steps[0].text+`echo "exit $?"`); strings.Contains(got, "exit 0") {
			t.Errorf("%s: got %q, want a failure", fault, got)
		}
	}
}
