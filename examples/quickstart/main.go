// Quickstart lets four processes take turns at one lock, and shows how a guard refuses a
// late write. It needs no server, and removes the files that it makes.
//
//	go run ./examples/quickstart
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencefile"
	"github.com/pawlock/pawl/file"
)

// dirEnv gives the directory of the first process to the copies that it starts.
const dirEnv = "QUICKSTART_DIR"

func main() {
	// A closed terminal or pipe ends ctx too, so run still removes its directory.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer stop()
	var err error
	if dir := os.Getenv(dirEnv); dir != "" {
		_, err = takeTurn(ctx, dir)
	} else {
		err = run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "quickstart:", cmp.Or(context.Cause(ctx), err)) // name the signal, if there was one
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "pawl-quickstart-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	fmt.Println("Four processes take turns at one lock. Each gets a higher token.")
	old, err := takeTurn(ctx, dir)
	if err != nil {
		return err
	}
	if err := runCopies(ctx, dir, 3); err != nil {
		return err
	}

	fmt.Printf("Process %d writes again with its old token, as if it woke from a long pause.\n", os.Getpid())
	err = writeReport(ctx, dir, old)
	stale, ok := errors.AsType[*fence.StaleError](err)
	if !ok {
		return cmp.Or(err, errors.New("the guard accepted the late write"))
	}
	fmt.Printf("The guard rejects that late write, because it has seen token %d.\n", stale.Highest.Number)
	return nil
}

// takeTurn waits for the lock, writes the report and releases the lock. It returns the token that it had.
func takeTurn(ctx context.Context, dir string) (token pawl.Token, err error) {
	backend, err := file.New(filepath.Join(dir, "locks")) // for several machines, choose another store
	if err != nil {
		return token, err
	}
	defer backend.Close()
	client, err := pawl.New(backend, nil)
	if err != nil {
		return token, err
	}
	defer client.Close()

	err = client.Mutex("report").Do(ctx, func(ctx context.Context, lease *pawl.Lease) error {
		token = lease.Token()
		fmt.Printf("  process %d holds the lock, and writes with token %d\n", os.Getpid(), token.Number)
		return writeReport(ctx, dir, token) // ctx is cancelled if the lock is lost
	})
	return token, err
}

// writeReport writes a file, unless its guard has seen a higher token.
func writeReport(ctx context.Context, dir string, token pawl.Token) error {
	guard, err := fencefile.New(filepath.Join(dir, "report.fence"))
	if err != nil {
		return err
	}
	return guard.Do(ctx, "report.txt", token, func(context.Context) error {
		return os.WriteFile(filepath.Join(dir, "report.txt"), fmt.Appendln(nil, "written by", os.Getpid()), 0o600)
	})
}

// runCopies starts n copies of this program at once, and waits until all have ended.
func runCopies(ctx context.Context, dir string, n int) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	errs := make([]error, n)
	var copies sync.WaitGroup
	for i := range n {
		cmd := exec.CommandContext(ctx, self)
		cmd.Env = append(os.Environ(), dirEnv+"="+dir)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		copies.Go(func() { errs[i] = cmd.Run() })
	}
	copies.Wait()
	return errors.Join(errs...)
}
