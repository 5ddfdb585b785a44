package clients

import (
	"net/http"
	"slices"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// goDeposit reads the balance and writes it back, as the samples for SQLAlchemy and TypeORM do.
const goDeposit = `guard := fencesql.New(db, fencesql.PostgreSQL)
lock := client.With(pawl.Options{Wait: 5 * time.Second, MaxHold: time.Minute}).Mutex("account/1")
return guard.Transact(ctx, lock, func(ctx context.Context, tx *sql.Tx) error {
	var balance int
	if err := tx.QueryRowContext(ctx, "SELECT balance FROM account WHERE id = 1").Scan(&balance); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "UPDATE account SET balance = $1 WHERE id = 1", balance+10)
	return err
})
`

// Each language in turn loses its lock between its write and its commit, while the other two wait. Without
// the fence, they would read the old balance. The quarantine is off, so a killed Redis gives two holders.
func TestThreeLanguagesShareOneBalance(t *testing.T) {
	t.Parallel()
	db, source := onPostgres(t)
	createSampleTables(t, db, "account/1")
	redis := testserver.StartRedis(t, testserver.RedisOptions{})
	operator := scene{T: t, url: start(t, "redis://"+redis.Addr+"?quarantine=off").URL, key: "account/1"}

	var callers []*sampleRun
	for _, sample := range slices.Concat(nodeTransactions(), pythonTransactions("python-transactions"),
		[]transactionSample{goTransaction("Go", "account/1", func(*testing.T) string { return goDeposit })}) {
		if slices.Contains([]string{"Go", "session", "TypeORM"}, sample.name) {
			callers = append(callers, startCaller(t, sample, db, source, redis, "?quarantine=off"))
		}
	}

	force := func() {
		order := object{"key": operator.key, "holder": operator.state(operator.key).Holders[0].Holder, "why": "a test"}
		_, err := send(http.DefaultClient, operator.url, "force-release", order)
		must(t, err)
	}
	faults := []struct {
		name   string
		strike func(holder *sampleRun) (end func())
	}{
		{"a forced release", func(*sampleRun) func() {
			force()
			return func() {}
		}},
		{"a freeze", func(holder *sampleRun) func() {
			must(t, syscall.Kill(holder.pid, syscall.SIGSTOP))
			force() // as its expiry would
			return func() { must(t, syscall.Kill(holder.pid, syscall.SIGCONT)) }
		}},
		{"a killed Redis", func(*sampleRun) func() {
			redis.Kill()
			redis.Start()
			return func() {}
		}},
	}

	successes := 0
	for _, fault := range faults {
		for _, holder := range callers {
			resume := holder.pause(atWrite)
			calls := map[*sampleRun]int{holder: holder.order("printed")}
			if !holder.reachesPause(calls[holder]) {
				t.Fatalf("got %s before %s", holder.response(calls[holder]), fault.name)
			}
			for _, caller := range callers {
				if caller != holder {
					calls[caller] = caller.order("printed")
				}
			}

			end := fault.strike(holder)
			polltest.Until(t, "a second holder is in its transaction", func() bool {
				return holder.number("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'transactionid'") > 0
			})
			resume()
			end()

			for caller, call := range calls {
				switch told := caller.await(call); told {
				case "success":
					successes++
				case "lock-error":
				default:
					t.Errorf("after %s: got %s, want success or a lock error", fault.name, told)
				}
			}
			if balance := holder.number("SELECT balance FROM account"); balance != 10*successes {
				t.Fatalf("after %s: got a balance of %d for %d successful deposits of 10", fault.name, balance, successes)
			}
		}
	}
	if rounds := len(faults) * len(callers); len(callers) != 3 || successes < rounds {
		t.Errorf("got %d successes of %d callers, want at least one in each of the %d rounds", successes, len(callers), rounds)
	}
}
