package clients

import (
	"database/sql"
	"fmt"
	"net/http"
	"os/exec"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// chargeTTL is short, so that no case waits long for a lock to expire. A lock that expires by
// accident does no harm, because the callers retry after every error.
const chargeTTL = time.Second

// The recipe for a call that can't be undone charges once. The control is a plain call under the
// same lock, and shows that each fault would cause a second charge.
func TestTheChargeRecipeChargesOnce(t *testing.T) {
	t.Parallel()
	faults := []struct {
		name       string
		strike     func(*chargeRun)
		hasControl bool
	}{
		{"a killed Redis", (*chargeRun).killRedis, true},
		{"a killed Redis and a second holder", (*chargeRun).admitSecondHolder, true},
		{"a holder killed after the charge", (*chargeRun).killHolderAfterCharge, true},
		{"a holder killed before the charge", (*chargeRun).killHolderBeforeCharge, false}, // the retry must not skip the charge
		{"a failed response", (*chargeRun).failResponse, true},
	}
	for language, build := range map[string]func(*testing.T) func(*testing.T) *exec.Cmd{
		"Go": goChargeCaller, "Python": pythonChargeCaller, "Node": nodeChargeCaller,
	} {
		t.Run(language, func(t *testing.T) {
			t.Parallel()
			command := build(t)
			for _, fault := range faults {
				t.Run(fault.name, func(t *testing.T) {
					t.Parallel()
					r := startChargeRun(t, command, "recipe")
					fault.strike(r)
					r.wantOneRecordedCharge()
				})
				if !fault.hasControl {
					continue
				}
				t.Run(fault.name+", control", func(t *testing.T) {
					t.Parallel()
					r := startChargeRun(t, command, "control")
					fault.strike(r)
					r.wantSecondCharge()
				})
			}
		})
	}
}

// killRedis takes the lock from the only caller while it waits for the provider's response.
func (r *chargeRun) killRedis() {
	caller := r.startCaller()
	r.provider.awaitFirstCall()
	r.provider.executeFirstCall()
	r.provider.forgetKeys()
	r.loseLock()
	r.provider.respond(http.StatusOK)
	caller.succeeds()
	if r.form == "recipe" && r.provider.cancelled.Load() {
		r.t.Error("the loss of the lock has cancelled the call")
	}
}

// admitSecondHolder lets another caller finish while the first call is still on its way.
func (r *chargeRun) admitSecondHolder() {
	first := r.startCaller()
	r.provider.awaitFirstCall()
	r.loseLock()
	r.startCaller().succeeds()
	r.provider.executeFirstCall()
	r.provider.respond(http.StatusOK)
	first.succeeds()
}

func (r *chargeRun) killHolderAfterCharge() {
	first := r.startCaller()
	r.provider.awaitFirstCall()
	r.provider.executeFirstCall()
	first.kill()
	r.provider.forgetKeys()
	r.startCaller().succeeds()
}

func (r *chargeRun) killHolderBeforeCharge() {
	first := r.startCaller()
	r.provider.awaitFirstCall()
	first.kill()
	r.startCaller().succeeds()
}

func (r *chargeRun) failResponse() {
	caller := r.startCaller()
	r.provider.awaitFirstCall()
	r.provider.executeFirstCall()
	r.provider.forgetKeys()
	r.provider.respond(http.StatusBadGateway)
	caller.succeeds()
}

// A chargeRun is the servers of one case. Its callers retry one charge until they succeed.
type chargeRun struct {
	t        *testing.T
	command  func(*testing.T) *exec.Cmd
	form     string // "recipe" or "control"
	redis    *testserver.Redis
	db       *sql.DB
	source   string
	provider *mockProvider
}

func startChargeRun(t *testing.T, command func(*testing.T) *exec.Cmd, form string) *chargeRun {
	r := &chargeRun{t: t, command: command, form: form, provider: startMockProvider(t)}
	r.redis = testserver.StartRedis(t, testserver.RedisOptions{})
	r.db, r.source = onPostgres(t)
	_, err := r.db.Exec(blocks(t, "guides/recipes.md", "sql", "CREATE TABLE charge")[0])
	must(t, err)
	return r
}

type chargeCaller struct {
	*script
	cmd *exec.Cmd
}

func (r *chargeRun) startCaller() chargeCaller {
	cmd := r.command(r.t)
	cmd.Env = append(cmd.Environ(), "FORM="+r.form, "REDIS_URL=redis://"+r.redis.Addr, "DATABASE_URL="+r.source, "PROVIDER_URL="+r.provider.url)
	return chargeCaller{startScript(r.t, cmd), cmd}
}

func (c chargeCaller) kill() {
	c.cmd.Cancel() // fails if a control has lost its lock by accident, retried and exited
	polltest.Until(c.t, "the end of the caller", c.ended.Load)
}

// loseLock kills Redis, and restarts it empty when the holder's lease has expired. The callers have
// turned the quarantine off, so it grants the lock again immediately.
func (r *chargeRun) loseLock() {
	r.redis.Kill()
	time.Sleep(chargeTTL)
	r.redis.Start()
}

func (r *chargeRun) wantOneRecordedCharge() {
	if got := r.provider.charged(); got != 1 {
		r.t.Errorf("got %d charges, want 1", got)
	}
	var receipt string
	if err := r.db.QueryRow("SELECT receipt FROM charge").Scan(&receipt); receipt != "receipt-1" {
		r.t.Errorf("got the receipt %q and %v, want receipt-1", receipt, err)
	}
}

func (r *chargeRun) wantSecondCharge() {
	if got := r.provider.charged(); got < 2 {
		r.t.Errorf("got %d charges, want a second one: the fault proves nothing", got)
	}
}

func goChargeCaller(t *testing.T) func(*testing.T) *exec.Cmd {
	recipe := blocks(t, "guides/recipes.md", "go", "func chargeOnce")[0]
	program := buildGoSample(t, change(t, callerCode(t, "charge.go.txt"), "PRINTED", recipe, "TTL_MS", fmt.Sprint(chargeTTL.Milliseconds())))
	return func(t *testing.T) *exec.Cmd { return exec.CommandContext(t.Context(), program, "0") }
}

func pythonChargeCaller(t *testing.T) func(*testing.T) *exec.Cmd {
	recipe := change(t, blocks(t, "guides/recipes.md", "python", "def charge_once")[0], "wait=60", "wait=60, ttl=TTL_MS / 1000")
	code := change(t, callerCode(t, "charge.py.txt"), "PRINTED", recipe, "TTL_MS", fmt.Sprint(chargeTTL.Milliseconds()))
	return func(t *testing.T) *exec.Cmd { return python(t, "python-transactions", "-c", code) }
}

func nodeChargeCaller(t *testing.T) func(*testing.T) *exec.Cmd {
	recipe := change(t, blocks(t, "guides/recipes.md", "js", "function chargeOnce")[0], "waitMs: 60_000", "waitMs: 60_000, ttlMs: TTL_MS")
	code := change(t, callerCode(t, "charge.mjs.txt"), "PRINTED", recipe, "TTL_MS", fmt.Sprint(chargeTTL.Milliseconds()))
	return func(t *testing.T) *exec.Cmd {
		cmd := besideIORedis(t, code)
		cmd.Env = append(cmd.Environ(), "NODE_MODULES="+npmPackage(t, "clients-orms", ""))
		return cmd
	}
}
