package rollmodel

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis/internal/roll"
)

// One Node process has the clients of all processes, and no clock of its own. The model sends it one event
// at a time, and waits for the outcome. A synctest bubble's clock stands still during that wait.
// clients/node/test/redis/roll-model.mjs is the other side. Times in JSON are milliseconds.

// nodeRollTimeout is the longest time for which Node waits for a request on the roll.
const nodeRollTimeout = 10 * time.Second

type object = map[string]any

// A nodeOutcome is what the clients have done after an event.
type nodeOutcome struct {
	Requests []nodeRequest
	Results  []struct {
		ID     int
		Result string // of the call ID: done, held, lost or failed
	}
	Members []struct {
		Client      int
		Entry, Next string
		Seen        int64
	}
	Timer *float64 // when the next one is due
}

// A nodeRequest is a request to the roll's store, or the op "send" for the lock request of a call.
type nodeRequest struct {
	ID, Client, Call int
	Op, Ticket       string

	Greeting struct {
		Known, Entry, Next, Checked, Met string
		Seen                             int64
		AgoMs, LongestMs                 float64
		Lost                             bool
	}
	Lease *struct {
		ID, Key string
		Token   uint64
		TTL     float64
	}
}

type nodeProcess struct {
	events   *json.Encoder
	outcomes *json.Decoder
}

func startNode(t *testing.T, dir string) nodeProcess {
	cmd := exec.CommandContext(t.Context(), "node", filepath.Join(dir, "test/redis/roll-model.mjs"), filepath.Join(dir, "dist"))
	cmd.Stderr = os.Stderr
	in, _ := cmd.StdinPipe() // if this fails, so does Start
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed it
	return nodeProcess{json.NewEncoder(in), json.NewDecoder(out)}
}

// A nodeWorld is Node's side of one world.
type nodeWorld struct {
	t     *testing.T
	node  nodeProcess
	start time.Time

	mu      sync.Mutex // is taken after that of the world, and guards the fields below
	clients []*nodeClient
	calls   map[int]nodeCall
	lastID  int
	timer   *time.Timer
	due     float64 // when that fires, or -1
}

// A nodeCall is a call of a client that has not returned yet.
type nodeCall struct {
	client *nodeClient
	send   func(roll.Admission) (driver.Grant, error)
	result chan string
}

// begin makes Node forget the last world. It must be called in the bubble of the next one.
func (n nodeProcess) begin(t *testing.T) *nodeWorld {
	w := &nodeWorld{t: t, node: n, start: time.Now(), calls: map[int]nodeCall{}, due: -1}
	w.timer = time.AfterFunc(forever, w.fireTimer)
	t.Cleanup(func() { w.timer.Stop() })
	w.step(object{"op": "begin"})
	return w
}

func (w *nodeWorld) newClient(p *process) client {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &nodeClient{node: w, process: p, number: len(w.clients)}
	w.clients = append(w.clients, c)
	return c
}

func (w *nodeWorld) fireTimer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.due >= 0 && fromMilliseconds(w.due) <= time.Since(w.start) { // another event may just have stopped it
		w.stepLocked(object{"op": "timer"})
	}
}

// step gives Node one event, and acts on its outcome.
func (w *nodeWorld) step(event object) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stepLocked(event)
}

func (w *nodeWorld) stepLocked(event object) {
	isOver := len(w.clients) > 0 && w.clients[0].process.ctx.Err() != nil
	if isOver || w.t.Failed() {
		return
	}
	event["now"] = milliseconds(time.Since(w.start))
	var o nodeOutcome
	err := w.node.events.Encode(event)
	if err == nil {
		err = w.node.outcomes.Decode(&o)
	}
	if err != nil {
		w.t.Errorf("Node has failed on %v: %v", event, err)
		return
	}

	for _, m := range o.Members {
		w.clients[m.Client].member = roll.Member{CheckIn: roll.CheckIn{Seen: m.Seen}, Entry: m.Entry, Next: m.Next}
	}
	for _, r := range o.Requests {
		go w.clients[r.Client].serve(r, w.calls[r.Call])
	}
	for _, r := range o.Results {
		w.calls[r.ID].result <- r.Result
		delete(w.calls, r.ID)
	}

	w.due = -1
	if o.Timer != nil {
		w.due = *o.Timer
		w.timer.Reset(fromMilliseconds(w.due) - time.Since(w.start))
	}
}

// A nodeClient is the RollClient of one process.
type nodeClient struct {
	node    *nodeWorld
	process *process
	number  int

	member roll.Member // guarded by node.mu
}

func (c *nodeClient) Acquire(_ context.Context, claim driver.Claim, send func(roll.Admission) (driver.Grant, error)) (driver.Grant, error) {
	return driver.Grant{}, c.call("acquire", claim, send)
}

func (c *nodeClient) Extend(_ context.Context, claim driver.Claim, send func(string) (driver.Grant, error)) (driver.Grant, error) {
	return driver.Grant{}, c.call("extend", claim, func(roll.Admission) (driver.Grant, error) { return send("") })
}

func (c *nodeClient) Release(claim driver.Claim) { _ = c.call("release", claim, nil) }
func (c *nodeClient) Close()                     { _ = c.call("close", driver.Claim{}, nil) }

func (c *nodeClient) Member(uint16) roll.Member {
	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	return c.member
}

// call waits until Node's client has returned from op.
func (c *nodeClient) call(op string, claim driver.Claim, send func(roll.Admission) (driver.Grant, error)) error {
	ownTTL := claim.TTL
	if claim.OwnTTL > 0 {
		ownTTL = claim.OwnTTL
	}
	fields := object{"id": claim.ID, "key": claim.Key, "token": 0, "ttl": milliseconds(ownTTL), "storedTtl": milliseconds(claim.TTL)}
	result := make(chan string, 1)

	w := c.node
	w.mu.Lock()
	w.lastID++
	w.calls[w.lastID] = nodeCall{c, send, result}
	w.stepLocked(object{"op": op, "id": w.lastID, "client": c.number, "claim": fields, "timeoutMs": milliseconds(lockTimeout)})
	w.mu.Unlock()

	name := "failed"
	select {
	case name = <-result:
	case <-c.process.ctx.Done():
	}
	return map[string]error{"held": new(driver.HeldError), "lost": driver.ErrLost, "failed": context.DeadlineExceeded}[name]
}

// serve executes r, and gives Node the response, if there is one.
func (c *nodeClient) serve(r nodeRequest, call nodeCall) {
	var response any
	var err error
	if r.Op == "send" {
		response = lockResponse(call.send(roll.Admission{Tickets: r.Ticket}))
	} else {
		ctx, cancel := context.WithTimeout(c.process.ctx, nodeRollTimeout)
		defer cancel()
		c.excuseWhileIdle(ctx)
		response, err = c.askRoll(ctx, r)
	}
	if err == nil {
		c.node.step(object{"op": "response", "id": r.ID, "response": response})
	}
}

// excuseWhileIdle counts the process as out of reach while it is idle and waits for a response, until ctx
// ends. Unlike Go's client, Node's does not probe then, because a dial would keep the process alive.
func (c *nodeClient) excuseWhileIdle(ctx context.Context) {
	p := c.process
	p.after(roll.HeartbeatEvery, func() {
		if ctx.Err() != nil {
			return
		}
		if c.isIdle() {
			p.suffer(trouble{exiting, p.now - roll.HeartbeatEvery, p.now + roll.HeartbeatEvery})
		}
		c.excuseWhileIdle(ctx)
	})
}

// isIdle reports whether the process has no lease and no call. It is called during a step of the world.
func (c *nodeClient) isIdle() bool {
	l := c.process.lease
	holds := l != nil && !l.ended && c.process.now < l.until

	c.node.mu.Lock()
	defer c.node.mu.Unlock()
	for _, call := range c.node.calls {
		if call.client == c {
			return false
		}
	}
	return !holds
}

func (c *nodeClient) askRoll(ctx context.Context, r nodeRequest) (any, error) {
	p, g := c.process, r.Greeting
	switch r.Op {
	case "register":
		greeting := roll.Greeting{
			Known: g.Known, Seen: g.Seen, Ago: fromMilliseconds(g.AgoMs), Longest: fromMilliseconds(g.LongestMs),
			Entry: g.Entry, Next: g.Next, Checked: g.Checked, Met: g.Met,
		}
		if g.Lost {
			greeting.Report = roll.ReportLost
		}
		reply, err := p.Register(ctx, 0, greeting)
		return greetingResponse(reply), err
	case "heartbeat":
		return p.Heartbeat(ctx, 0, r.Ticket, g.Entry, g.Seen)
	case "lookup":
		var lease *roll.Claim
		if l := r.Lease; l != nil {
			lease = &roll.Claim{ID: l.ID, Key: l.Key, Token: l.Token, TTL: fromMilliseconds(l.TTL)}
		}
		owner, left, err := p.Lookup(ctx, roll.Place{}, lease)
		return object{"owner": owner, "leftMs": milliseconds(left)}, err
	default:
		return send(ctx, p, rollRequest, func(*server) bool { return true }) // a probe
	}
}

func greetingResponse(r roll.Reply) object {
	if r.Look {
		return object{"kind": "look", "master": r.Master, "intact": r.Intact, "removed": r.Removed}
	}
	response := object{"kind": "checkedIn", "master": r.Master, "ticket": r.Ticket, "now": r.Now, "born": r.Born}
	if r.Pause.Why != "" {
		response["pause"] = object{"earliest": milliseconds(r.Pause.Earliest), "latest": milliseconds(r.Pause.Latest), "why": r.Pause.Why}
	}
	return response
}

func lockResponse(g driver.Grant, err error) object {
	master, isUnknown := errors.AsType[roll.UnknownMasterError](err)
	switch {
	case err == nil:
		return object{"result": "done", "token": g.Token, "grantedAt": g.Now.UnixMicro()}
	case isUnknown:
		return object{"result": "unknown master", "master": string(master)}
	case errors.Is(err, driver.ErrHeld):
		return object{"result": "held"}
	case errors.Is(err, driver.ErrLost):
		return object{"result": "lost"}
	}
	return object{"result": "failed"}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// fromMilliseconds rounds to whole microseconds, like the times of the servers.
func fromMilliseconds(ms float64) time.Duration {
	return time.Duration(math.Round(ms*1000)) * time.Microsecond
}
