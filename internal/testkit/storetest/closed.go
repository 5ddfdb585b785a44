package storetest

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
)

// Closed checks that every call fails with ErrClosed after closeClient has closed the store client
// that b uses. Each error must also match all of the causes.
func Closed(t *testing.T, b driver.Backend, closeClient func(), causes ...error) {
	t.Helper()
	c, err := pawl.New(b, &pawl.Options{TTL: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	var leases [2]*pawl.Lease
	for i := range leases {
		if leases[i], err = answer(patient(t), c.Mutex(fmt.Sprint(t.Name(), i)).Acquire); err != nil {
			t.Fatal(err)
		}
	}
	closeClient()
	_, errAcquire := c.Mutex("free").Acquire(t.Context())
	_, errTry := c.Mutex("free").TryAcquire(t.Context())
	_, errInspect := c.Inspect(t.Context(), "k")
	var errList error
	for _, err := range c.List(t.Context(), "") {
		errList = err
	}
	for call, err := range map[string]error{
		"Acquire": errAcquire, "TryAcquire": errTry, "Inspect": errInspect, "List": errList,
		"Renew": leases[0].Renew(t.Context()), "Release": leases[1].Release(t.Context()), "Close": c.Close(),
	} {
		for _, want := range append([]error{pawl.ErrClosed}, causes...) {
			if !errors.Is(err, want) {
				t.Errorf("%s after Close of the user's client: got %v, want %q", call, err, want)
			}
		}
	}
}
