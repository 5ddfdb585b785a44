package forpid

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/driver"
)

// A Renewer is the state of the background process.
type Renewer struct {
	Request

	in      *json.Decoder // from pawl acquire
	out     io.Writer     // to pawl acquire
	stderr  *os.File      // the script's standard error, or /dev/null
	signals <-chan os.Signal
	script  *watchedScript
}

// Locks are what a [Renewer] needs from the rest of the CLI.
type Locks struct {
	Store driver.Backend

	// Resume takes over the locks from pawl acquire.
	Resume func(*pawl.Observer) (pawl.MultiLease, error)
	// Renew renews each of the leases once.
	Renew func(pawl.MultiLease)
	// AwaitSteps waits for each pawl run --handle-file under the locks, and reports whether one was killed.
	AwaitSteps func() (killed bool)
	// Format returns a message as the CLI would print it.
	Format func(format string, args ...any) []byte
}

// Begin makes this process a renewer, and reads its request. The renewer responds on out.
func Begin(out io.Writer) (*Renewer, error) {
	// systemd signals all processes of a unit when it stops the unit, and when the script
	// exits. The script needs its lock while it cleans up, so no stop signal may end this
	// process once it renews. If one ends it earlier, acquire releases the lock and fails.
	r := &Renewer{out: out, signals: proc.Catch(syscall.SIGABRT)}

	// A variable such as KUBECONFIG or PGPASSFILE may name /dev/stdin. If that were still the
	// pipe from acquire, opening the store would wait for acquire, while acquire waits for the
	// store to be opened, and renews the locks.
	r.in = json.NewDecoder(moveStream(os.Stdin))
	if err := r.in.Decode(&r.Request); err != nil {
		return nil, errors.New(Command + " is only for internal use by pawl acquire --for-pid")
	}
	r.stderr = moveStream(os.Stderr) // only a loss is reported there
	return r, nil
}

// AwaitHandles tells pawl acquire that the store is open, and returns the text of the handles.
func (r *Renewer) AwaitHandles() (string, error) {
	fmt.Fprintln(r.out, "opened")
	var text string
	if err := r.in.Decode(&text); err != nil {
		return "", errors.New("pawl acquire --for-pid did not send a handle")
	}
	return text, nil
}

// FindScript must be called before Run. ttl is that of the locks.
func (r *Renewer) FindScript(ttl time.Duration) error {
	script, err := proc.FindScript(r.PID)
	r.script = &watchedScript{Script: script, Policy: r.Policy, ttl: ttl, stderr: r.stderr}
	return err
}

// Run renews the locks, and returns when each is released or lost. Its error is that of Resume.
func (r *Renewer) Run(locks Locks) error {
	script := r.script
	ended, killed := make(chan struct{}), false
	go func() {
		defer close(ended)
		script.awaitEnd()
		killed = locks.AwaitSteps()
	}()
	all, err := locks.Resume(&pawl.Observer{Renewed: func(l *pawl.Lease, _, _ time.Duration) { script.noteRenewal(l) }})
	if err != nil {
		return err
	}

	// A lost lock is not acquired again. The other locks are still renewed, because the script
	// may keep working under them.
	var kept sync.WaitGroup
	for _, l := range all {
		script.noteRenewal(l)
		renewWhenWoken(l)
		kept.Go(func() {
			select {
			case <-ended:
				if !killed {
					_ = l.Release(context.Background()) // if this fails, the lock expires with its TTL
				}
			case <-l.Context(context.Background()).Done(): // another process has released the lock, or it was lost
				script.stopAfterLoss(locks, l)
			}
		})
	}
	fmt.Fprintln(r.out, "renewing")
	if f, ok := r.out.(*os.File); ok {
		_ = f.Close() // pawl acquire reads this output until EOF
	}

	go func() {
		for proc.Await(ended, r.signals) != nil {
			script.NoteStopSignal()
			// Let the signal end a renewer whose locks are already released, which it would otherwise
			// notice only at its next renewal. A loss cancels the lease's context.
			locks.Renew(all)
		}
	}()
	kept.Wait()
	return nil
}
