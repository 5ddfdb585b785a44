package fenceredis_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence/fenceredis"
	"github.com/pawlock/pawl/internal/testkit/lendtest"
)

// An unsent request has lost its caller, and may still go out.
type unsent struct {
	fenceredis.Evaluator
	keys []string
	args []any
}

func (u *unsent) EvalSHA(_ context.Context, _ string, keys []string, args ...any) (any, error) {
	u.keys, u.args = keys, args
	return nil, context.Canceled
}

func TestBorrowedStringsStayInALateWrite(t *testing.T) {
	request := new(unsent)
	lendtest.Handle(func(lend func(string) string) {
		err := fenceredis.New(request).Do(t.Context(), lend("bill"), pawl.Token{Key: lend("lock"), Number: 7}, func(ctx context.Context) error {
			fenceredis.Queue(ctx, []string{lend("bill")}, "SET", lend("bill"), lend("paid"))
			return nil
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want Canceled", err)
		}
	})
	if got, want := fmt.Sprint(request.keys, request.args), "[pawl.mark:{bill} bill] [lock x 7 3 SET bill paid]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
