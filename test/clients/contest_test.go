package clients

import (
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	library "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/storeurl"
)

const (
	prize      = "contest"
	contestTTL = 3 * time.Second // if a stall makes a lease expire, that is just another fault
)

// A turn is one hold of the lock, as its holder sees it.
type turn struct {
	token uint64
	valid func() bool
	end   func()
}

// A rival is a client that competes for the key named prize, through its own proxy.
type rival struct {
	name    string
	wire    *testserver.Proxy
	acquire func() (turn, error)
}

// Each rival is disconnected once while it holds the key, and keeps working for as long as it
// considers its lease valid. Meanwhile responses are dropped, and the server is killed.
func TestGoPythonNodeAndTheProgramCompete(t *testing.T) {
	t.Parallel()
	store := startOnRedis(t)
	s := start(t, store)
	front := testserver.StartProxy(t, strings.TrimPrefix(s.URL, "http://"))
	g := startGateway(t, "http://"+front.Addr)
	rivals := []rival{goRival(t, store), programRival(t, store)}
	for _, flavour := range flavours {
		rivals = append(rivals, workerRival(t, flavour, g))
	}

	c := &contest{resource: history.Resource{History: new(history.History)}}
	c.unfinished.Store(int64(len(rivals)))
	var playing sync.WaitGroup
	defer playing.Wait()
	defer c.unfinished.Store(0)
	for _, r := range rivals {
		playing.Go(func() { c.play(t, r) })
	}
	for c.unfinished.Load() > 0 {
		for _, op := range []string{"acquire", "renew", "release"} {
			g.spoil(op, pass, dropAnswer, errorPage(503), pass, halveAnswer)
		}
		holds := c.resource.History.Holds()
		polltest.Until(t, "more turns", func() bool { return c.resource.History.Holds() > holds+10 || c.unfinished.Load() <= 0 })
		front.Refuse()
		s.kill()
		s.again("127.0.0.1:0")
		front.Retarget(strings.TrimPrefix(s.URL, "http://"))
		front.Heal()
		time.Sleep(2 * time.Second)
	}
	playing.Wait()
	t.Logf("%d turns", c.resource.History.Holds())
	for _, v := range c.resource.History.Check() {
		t.Error(v)
	}
}

type contest struct {
	resource   history.Resource
	unfinished atomic.Int64 // the number of rivals that have not had enough turns
}

// play makes r acquire the key repeatedly, and records its turns. A turn is recorded as ending just
// before the last validity check that succeeded, so a slow test can only make it shorter.
func (c *contest) play(t *testing.T, r rival) {
	const cutAt, enough = 3, 10
	h := c.resource.History
	for n, began := 1, time.Now(); c.unfinished.Load() > 0; {
		sent := time.Now()
		held, err := r.acquire()
		if time.Since(began) > 3*hung {
			t.Errorf("the contest does not end: %s is at turn %d, error %v", r.name, n, err)
			c.unfinished.Store(0)
		}
		if err != nil {
			t.Logf("%s: %v", r.name, err)
			time.Sleep(time.Second)
			continue
		}
		claim := driver.Claim{Key: prize, ID: fmt.Sprint(r.name, " ", n), Weight: 1, Capacity: 1, Grant: driver.Grant{Token: held.token}}
		hold := h.Granted(claim, sent, time.Now())
		steps := 3
		if n == cutAt {
			r.wire.Blackhole()
			steps = 1000 // takes longer than any TTL in this test
		}
		for asked := time.Now(); steps > 0 && held.valid(); asked = time.Now() {
			h.Renewed(hold, asked, 0)
			c.resource.Write(prize, held.token)
			time.Sleep(20 * time.Millisecond)
			steps--
		}
		if n == cutAt {
			r.wire.Cut()
			r.wire.Heal()
		}
		held.end()
		if n++; n == enough {
			c.unfinished.Add(-1)
		}
	}
}

func workerRival(t *testing.T, flavour string, g *gateway) rival {
	host, path, _ := strings.Cut(strings.TrimPrefix(g.URL, "http://"), "/")
	wire := testserver.StartProxy(t, host)
	return startWorker(t, flavour, object{"url": "http://" + wire.Addr + "/" + path}).rival(flavour, wire)
}

// rival returns w as one that reaches the store through wire.
func (w *worker) rival(name string, wire *testserver.Proxy) rival {
	return rival{name, wire, func() (turn, error) {
		b := w.ask(prize, "ttl", contestTTL.Milliseconds())
		e := b.next()
		token, err := strconv.ParseUint(e.Text, 10, 64)
		return turn{token, func() bool { return b.do("check").next().Event == "valid" }, func() { b.do("leave").next() }}, err
	}}
}

func goRival(t *testing.T, store string) rival {
	wire := testserver.StartProxy(t, strings.TrimPrefix(store, "redis://"))
	backend, err := storeurl.Open("redis://"+wire.Addr, goredis.Opener())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { backend.Close() })
	client, err := library.New(backend, &library.Options{TTL: contestTTL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return rival{"Go", wire, func() (turn, error) {
		ctx, cancel := context.WithTimeout(t.Context(), hung)
		defer cancel()
		lease, err := client.Mutex(prize).Acquire(ctx)
		if err != nil {
			return turn{}, err
		}
		return turn{lease.Token().Number, lease.Valid, func() { _ = lease.Release(t.Context()) }}, nil
	}}
}

// programRival is a rival that uses pawl run. Its command assumes that the lease is valid for as long
// as the command is alive. pawl run must stop it in time, so --kill-after must be longer than a stall.
func programRival(t *testing.T, store string) rival {
	wire := testserver.StartProxy(t, strings.TrimPrefix(store, "redis://"))
	return rival{"pawl run", wire, func() (turn, error) {
		cmd := exec.CommandContext(t.Context(), pawl, "run", "--url", "redis://"+wire.Addr, "--ttl=12s", "--kill-after=4s", "--wait=1m",
			prize, "sh", "-c", "echo $PAWL_FENCE; exec cat")
		in, _ := cmd.StdinPipe() // if this fails, so does Start
		out, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			return turn{}, err
		}
		var token uint64
		if _, err := fmt.Fscanln(out, &token); err != nil {
			return turn{}, fmt.Errorf("no token: %v", cmd.Wait())
		}
		echoes := func() bool {
			fmt.Fprintln(in, "alive")
			_, err := fmt.Fscanln(out, new(string))
			return err == nil
		}
		return turn{token, echoes, func() { in.Close(); _ = cmd.Wait() }}, nil
	}}
}
