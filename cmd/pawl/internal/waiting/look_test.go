package waiting

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/memory"
)

// The check of the URL needs a real socket, so this test can't use a virtual clock.
func TestCheckingAFrozenServerDoesNotDelayASignal(t *testing.T) {
	const checkEnds = firstLook + lookTimeout
	polltest.RetryIfSlow(t, "an interrupted wait", checkEnds, func() error {
		began := time.Now()
		err := interruptDuringCheck(t)
		if took := time.Since(began); !errors.As(err, new(Stopped)) || took >= checkEnds {
			return fmt.Errorf("got %v after %v, want Stopped before the check times out", err, took)
		}
		return nil
	})
}

// interruptDuringCheck returns the error of a wait that gets SIGINT while it checks a frozen server.
func interruptDuringCheck(t *testing.T) error {
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	u, err := open.Parse("redis://" + frozen.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	signals := make(chan os.Signal, 1)
	b := &backendtest.Faulty{Backend: memory.New(nil), OnAcquire: func(context.Context, driver.Claim) (driver.Grant, error) {
		if conn, err := frozen.Accept(); err == nil { // the check has begun
			t.Cleanup(func() { conn.Close() })
			signals <- os.Interrupt
		}
		return driver.Grant{}, &driver.HeldError{Left: time.Hour}
	}}
	b.OnWait = func(ctx context.Context, _ driver.Claim, _ *driver.HeldError) error {
		<-ctx.Done()
		return ctx.Err()
	}
	_, _, err = Acquire(b, u, Request{Keys: []string{"k"}, Wait: Forever}, signals)
	return err
}
