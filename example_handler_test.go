package pawl_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/memory"
)

// A request handler does not wait for a held lock: it answers 409. If the store is down it
// answers 503.
func ExampleLock_TryAcquire_handler() {
	client, _ := pawl.New(memory.New(nil), nil) // these options are valid
	defer client.Close()
	pay := func(context.Context) error { return nil }

	handler := func(w http.ResponseWriter, r *http.Request) {
		lease, err := client.Mutex("invoice/42").TryAcquire(r.Context())
		if errors.Is(err, pawl.ErrHeld) {
			http.Error(w, "somebody else is paying this invoice", http.StatusConflict)
			return
		} else if err != nil {
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
		defer lease.Release(r.Context())
		ctx := lease.Context(context.WithoutCancel(r.Context())) // a disconnect must not interrupt the payment
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := pay(ctx); err != nil {
			http.Error(w, "the payment is unconfirmed", http.StatusInternalServerError)
		}
	}

	post := func() int {
		answer := httptest.NewRecorder()
		handler(answer, httptest.NewRequest("POST", "/invoice/42", nil))
		return answer.Code
	}
	fmt.Println(post())
	other, _ := client.Mutex("invoice/42").Acquire(context.Background())
	fmt.Println(post())
	other.Release(context.Background())
	client.Close() // no store answers
	fmt.Println(post())
	// Output:
	// 200
	// 409
	// 503
}

// A handler on a busy key limits its wait, so that most of its deadline remains for the work.
func ExampleLock_Do_overload() {
	client, _ := pawl.New(memory.New(nil), nil) // these options are valid
	defer client.Close()
	reserve := func(context.Context, *pawl.Lease) error { return nil }

	handler := func(w http.ResponseWriter, r *http.Request) {
		lock := client.With(pawl.Options{Wait: 2 * time.Second}).Mutex("stock/42")
		err := lock.Do(r.Context(), func(ctx context.Context, lease *pawl.Lease) error {
			ctx = lease.Context(context.WithoutCancel(ctx)) // a hang-up must not interrupt a commit
			ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
			defer cancel()
			return reserve(ctx, lease)
		})
		switch {
		case errors.Is(err, pawl.ErrHeld):
			http.Error(w, "too busy, try again later", http.StatusConflict)
		case err != nil:
			http.Error(w, "the reservation is unconfirmed", http.StatusInternalServerError)
		}
	}

	other, _ := client.Mutex("stock/42").Acquire(context.Background())
	defer other.Release(context.Background())
	answer := httptest.NewRecorder()
	handler(answer, httptest.NewRequest("POST", "/stock/42", nil))
	fmt.Println(answer.Code)
	// Output: 409
}
