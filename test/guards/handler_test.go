package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// payHandler is the handler of docs/start/go.md.
func payHandler(client *pawl.Client, db *sql.DB) http.HandlerFunc {
	guard := fencesql.New(db, fencesql.PostgreSQL)
	lock := client.With(pawl.Options{Wait: 5 * time.Second, MaxHold: time.Minute}).Mutex("invoice/42")

	return func(w http.ResponseWriter, r *http.Request) {
		err := guard.Transact(r.Context(), lock, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE invoice SET paid = true WHERE id = 42")
			return err
		})

		switch {
		case err == nil: // committed
			w.WriteHeader(http.StatusNoContent)
		case errors.Is(err, pawl.ErrHeld): // not committed: the lock was busy for 5 s
			http.Error(w, "the invoice is busy", http.StatusConflict)
		case errors.Is(err, fence.ErrStale), errors.As(err, new(*pawl.Error)): // not committed: for example, the lock was lost
			http.Error(w, "try again", http.StatusServiceUnavailable)
		default: // perhaps committed, for example if the connection broke during the commit
			http.Error(w, "check the invoice before you retry", http.StatusInternalServerError)
		}
	}
}

func TestTheHandlerOfTheGoStartPage(t *testing.T) {
	db := emptyPostgres(t)
	exec := func(query string) {
		t.Helper()
		if _, err := db.ExecContext(t.Context(), query); err != nil {
			t.Fatal(err)
		}
	}
	newClient := func(t *testing.T) *pawl.Client {
		client, err := pawl.New(memory.New(nil), &pawl.Options{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		return client
	}
	wantStatus := func(t *testing.T, client *pawl.Client, want int) {
		t.Helper()
		response := httptest.NewRecorder()
		payHandler(client, db)(response, httptest.NewRequest(http.MethodPost, "/", nil))
		if response.Code != want {
			t.Errorf("got %d %q, want %d", response.Code, response.Body, want)
		}
	}
	wantPaid := func(want bool) {
		t.Helper()
		var paid bool
		if err := db.QueryRowContext(t.Context(), "SELECT paid FROM invoice").Scan(&paid); err != nil || paid != want {
			t.Errorf("got paid = %v and %v, want %v", paid, err, want)
		}
	}
	client := newClient(t)
	exec(fencesql.Migration(fencesql.PostgreSQL))
	wantStatus(t, client, http.StatusInternalServerError) // the table is missing

	exec("CREATE TABLE invoice AS SELECT 42 AS id, false AS paid")
	wantStatus(t, client, http.StatusNoContent)
	wantPaid(true)

	exec("UPDATE invoice SET paid = false")
	if err := fence.Do(newer(t), fencesql.New(db, fencesql.PostgreSQL), "invoice/42", func(context.Context) error { return nil }); err != nil {
		t.Fatal(err)
	}
	wantStatus(t, client, http.StatusServiceUnavailable)
	wantPaid(false)

	synctest.Test(t, func(t *testing.T) { // behind a holder, the handler never reaches the database
		client := newClient(t)
		if _, err := client.Mutex("invoice/42").Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		wantStatus(t, client, http.StatusConflict)
	})
}
