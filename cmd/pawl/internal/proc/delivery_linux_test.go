package proc_test

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// logsTerm is a script that logs its PID in the file $0, and then a TERM, at which it exits.
const logsTerm = `trap 'echo TERM >>"$0"; exit' TERM; echo $$ >>"$0"; while :; do sleep 0.05; done`

func awaitLines(t *testing.T, name string, n int) []string {
	t.Helper()
	polltest.Until(t, "the lines of "+name, func() bool { return len(lines(t, name)) >= n })
	return lines(t, name)
}

func wantTermFromStop(t *testing.T, tree *proc.Tree, log string) {
	t.Helper()
	tree.Stop(syscall.SIGTERM, time.After(30*time.Second))
	if got := lines(t, log); !slices.Equal(got[1:], []string{"TERM"}) || alive(got[0]) {
		t.Errorf("got %q, want one TERM and the process gone", got)
	}
}

func TestABackgroundJobThatIgnoresIntGetsTerm(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	tree := start(t, true, `sh -c "$1" "$2" & wait`, logsTerm, log)
	awaitLines(t, log, 1)
	tree.Signal(syscall.SIGINT)
	tree.Exit()
	wantTermFromStop(t, tree, log)
}

// The parent exits at the CONT of Stop, without passing anything on.
func TestAChildInAnotherGroupGetsTermAfterItsParent(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	tree := start(t, true, `(trap : TERM; trap exit CONT; setsid sh -c "$1" "$2" & while :; do sleep 0.05; done) & wait`, logsTerm, log)
	awaitLines(t, log, 1)
	tree.Signal(syscall.SIGTERM)
	tree.Exit()
	wantTermFromStop(t, tree, log)
}

func TestAnEarlierCtrlCDoesNotReplaceTerm(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	tree := start(t, false, `sh -c "$1" "$2"; exit`, logsTerm, log)
	awaitLines(t, log, 1)
	relay := proc.Relay{Tree: tree, Typed: true}
	relay.Pass(os.Interrupt) // as if the processes had survived it
	relay.Pass(syscall.SIGTERM)
	tree.Exit()
	wantTermFromStop(t, tree, log)
}

// The command has no StopTimeout, so it has declined as soon as it survives the INT.
func TestACommandThatDeclinedToStopGetsTerm(t *testing.T) {
	log := filepath.Join(t.TempDir(), "log")
	tree := start(t, true, `exec sh -c "trap : INT; $1" "$2"`, logsTerm, log)
	awaitLines(t, log, 1)
	tree.Signal(syscall.SIGINT)
	wantTermFromStop(t, tree, log)
}
