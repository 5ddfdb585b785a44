// Gohttp is a net/http service with a locked and fenced endpoint, and a scheduled job. See examples/README.md.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fencesql"
	"github.com/pawlock/pawl/metrics/pawlprom"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

// Keep the wait well below the callers' deadline, or an overloaded key serves few of them in time.
var wait, ttl, reportInterval = seconds("WAIT_SECONDS", "20"), seconds("TTL_SECONDS", "30"), seconds("REPORT_SECONDS", "10")

type service struct {
	locks *pawl.Client
	guard *fencesql.PgxGuard[pgx.Tx]
}

func main() {
	stopping, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	config := must(pgxpool.ParseConfig(os.Getenv("DATABASE_URL")))
	// READ COMMITTED suffices here, because one key covers all rows that a transaction reads and writes.
	config.ConnConfig.RuntimeParams["default_transaction_isolation"] = "read committed"
	db := must(pgxpool.NewWithConfig(stopping, config))
	defer db.Close()
	store := must(storeurl.Open(cmp.Or(os.Getenv("REDIS_URL"), "redis://localhost:6379"), goredis.Opener()))
	defer store.Close()
	metrics := pawlprom.New(nil)
	prometheus.MustRegister(metrics)
	locks := must(pawl.New(metrics.Backend(store), &pawl.Options{TTL: ttl, Observer: metrics.Observer(nil)}))
	defer locks.Close() // releases all locks, so it must come after Shutdown
	s := service{locks, fencesql.NewPgx(db)}

	// Use migrations in a real service. The advisory lock keeps processes from creating the tables
	// concurrently. It is PostgreSQL's own, so the service also starts while Redis is in quarantine.
	must(db.Exec(stopping, "SELECT pg_advisory_xact_lock(hashtext('schema'));"+fencesql.Migration(fencesql.PostgreSQL)+`
		CREATE TABLE IF NOT EXISTS counter (id int PRIMARY KEY, value int NOT NULL);
		CREATE TABLE IF NOT EXISTS report (id serial PRIMARY KEY, counters int NOT NULL)`))

	http.HandleFunc("POST /counters/{id}/increment", s.increment)
	http.Handle("GET /metrics", promhttp.Handler())
	server := &http.Server{Addr: "127.0.0.1:" + cmp.Or(os.Getenv("PORT"), "8000"), ReadHeaderTimeout: time.Minute}
	var running sync.WaitGroup
	running.Go(func() { s.writeReports(stopping) })
	running.Go(func() {
		<-stopping.Done()
		stop() // a second signal kills the process
		server.Shutdown(context.Background())
	})
	log.Print("starting on http://", server.Addr)
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		log.Fatal(err)
	}
	running.Wait() // for the requests and the report in progress
}

func (s service) increment(w http.ResponseWriter, r *http.Request) {
	id, err := strconv.ParseUint(r.PathValue("id"), 10, 31)
	if err != nil {
		respond(w, http.StatusBadRequest, "error", "id must be from 0 to 2147483647")
		return
	}
	var value int
	// MaxHold limits hung work, and PostgreSQL ends the transaction of a process that is frozen for that long.
	lock := s.locks.With(pawl.Options{Wait: wait, MaxHold: ttl}).Mutex(fmt.Sprint("counter/", id))
	err = s.guard.Transact(r.Context(), lock, func(ctx context.Context, tx pgx.Tx) error {
		err := tx.QueryRow(ctx, "SELECT value FROM counter WHERE id = $1", id).Scan(&value)
		if err != nil && !errors.Is(err, pgx.ErrNoRows) {
			return err
		}
		value++
		_, err = tx.Exec(ctx, "INSERT INTO counter (id, value) VALUES ($1, $2) ON CONFLICT (id) DO UPDATE SET value = $2", id, value)
		return err
	})
	switch {
	case err == nil:
		respond(w, http.StatusOK, "value", value)
	case errors.Is(err, pawl.ErrHeld):
		respond(w, http.StatusConflict, "error", "lock held")
	case errors.Is(err, fence.ErrStale), errors.As(err, new(*pawl.Error)):
		log.Print("ERROR ", err)
		respond(w, http.StatusServiceUnavailable, "error", "lock lost or unavailable")
	default:
		log.Print("ERROR ", err)
		respond(w, http.StatusInternalServerError, "error", "database error")
	}
}

// writeReports runs in every process. Each run names its tick, so one that starts late does not block the next.
func (s service) writeReports(stopping context.Context) {
	for {
		tick := time.Now().Truncate(reportInterval).Add(reportInterval)
		select {
		case <-stopping.Done():
			return
		case <-time.After(time.Until(tick)):
		}
		once := s.locks.With(pawl.Options{MaxHold: time.Minute}).Once("report", reportInterval).Due(tick)
		if _, err := s.guard.TransactOnce(context.Background(), once, func(ctx context.Context, tx pgx.Tx) error {
			_, err := tx.Exec(ctx, "INSERT INTO report (counters) SELECT count(*) FROM counter")
			return err
		}); err != nil {
			log.Print("ERROR ", err)
		}
	}
}

func respond(w http.ResponseWriter, status int, field string, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(map[string]any{field: value})
}

func seconds(variable, fallback string) time.Duration {
	return must(time.ParseDuration(cmp.Or(os.Getenv(variable), fallback) + "s"))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
