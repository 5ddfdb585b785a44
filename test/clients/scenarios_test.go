package clients

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// TTLs in milliseconds. The short one can expire during a test, but survives a stall of five seconds.
const (
	short = 9000
	long  = 3_600_000
)

func TestScenarios(t *testing.T) {
	t.Parallel()
	redis := testserver.SharedRedis(t)
	store := "redis://" + redis.Addr
	url := start(t, store).URL
	type scenarios map[string]func(scene)
	common := scenarios{
		"try and wait":        tryAndWait,
		"semaphore":           semaphore,
		"readers and writers": readersAndWriters,
		"once":                once,
		"hundreds of locks":   hundredsOfLocks,
		"many want one key":   manyWantOneKey,
		"cancelled acquire":   cancelledAcquire,
		"asked and forced":    askedAndForced,
		"longest hold":        longestHold,
		"handles":             handles,
		"several keys":        severalKeys,
		"election":            election,
		"silence":             silence,
		"blocked event loop":  blockedEventLoop,
	}
	inGate := testserver.InGate(t) // it runs the common scenarios with one flavour on the shared server, and one Redis library
	for _, server := range []struct {
		kind, target string
		own          scenarios
	}{
		{"shared", url, scenarios{
			"a long wait":          aLongWait,
			"cancelled on the way": cancelledOnTheWay,
			"stopped server":       stoppedServer,
			"restarted server":     restartedServer,
			"loss at a release":    lossAtARelease,
			"lost answers":         lostAnswers,
			"logins and an own CA": loginsAndAnOwnCA,
		}},
		{"private", store, scenarios{
			"life of the server": lifeOfAPrivateServer,
			"killed server":      killedPrivateServer,
			"starting store":     startingStore,
			"wrong store":        wrongStore,
			"missing password":   missingPassword,
		}},
	} {
		maps.Copy(server.own, common)
		for name, play := range server.own {
			for _, flavour := range flavours {
				isRepetition := server.kind == "shared" && common[name] != nil && flavour != "threads"
				if isRepetition && inGate {
					continue
				}
				t.Run(name+"/"+server.kind+"/"+flavour, func(t *testing.T) {
					t.Parallel()
					play(scene{t, flavour, redis, store, url, server.target, testserver.Unique() + `/Müller "🔒"`})
				})
			}
		}
	}
	for name, play := range common {
		for _, flavour := range []string{"ioredis", "node-redis"} {
			if flavour == "node-redis" && inGate {
				continue
			}
			t.Run(name+"/direct/"+flavour, func(t *testing.T) {
				t.Parallel()
				play(scene{t, flavour, redis, store, url, store, testserver.Unique() + `/Müller "🔒"`})
			})
		}
	}
}

func tryAndWait(s scene) {
	w := s.worker(s.target)
	first := w.ask(s.key, "ttl", long, "wait", 0)
	token := first.token()
	if want := s.await(1, 0).Holders[0].Token; token != want {
		s.Errorf("got the token %d, want %d", token, want)
	}
	s.wantText(w.ask(s.key, "wait", 0).want("LockHeldError"), fmt.Sprint(":", w.cmd.Process.Pid))
	w.ask(s.key, "wait", 300, "ttl", long).want("LockHeldError")
	s.await(1, 0)
	w.ask("").want("PawlError")
	second := w.ask(s.key, "ttl", long)
	s.await(1, 1)
	first.do("fail").want("SyntaxError")
	takeTurns(s, token, second)
}

// The second waiter needs several requests for its wait. It must keep its place ahead of the third,
// which needs only one.
func aLongWait(s scene) {
	g := startGateway(s.T, s.url)
	w := s.worker(s.url)
	first := w.ask(s.key, "ttl", long)
	token := first.token()
	second := s.worker(g.URL).ask(s.key, "ttl", short, "wait", long)
	ahead := s.await(1, 1).Waiters[0]
	third := w.ask(s.key, "ttl", long)
	s.await(1, 2)
	sent := g.count("acquire")
	polltest.Until(s.T, "two more requests", func() bool { return g.count("acquire") > sent+1 })
	if got := s.await(1, 2).Waiters[0]; got != ahead {
		s.Errorf("got %v at the head of the queue, want %v", got, ahead)
	}
	first.leave()
	takeTurns(s, token, second, third)
}

// takeTurns checks that each waiter gets the key alone, with a higher token. It accepts any order,
// because the store skips a waiter that stalls for a second.
func takeTurns(s scene, last uint64, waiters ...*block) {
	s.Helper()
	woke := func(b *block) bool { return len(b.events) > 0 }
	for len(waiters) > 0 {
		polltest.Until(s.T, "the next holder", func() bool { return slices.ContainsFunc(waiters, woke) })
		i := slices.IndexFunc(waiters, woke)
		token := waiters[i].token()
		if token <= last || slices.ContainsFunc(waiters, woke) {
			s.Fatalf("got the token %d after %d, want a greater one and no second holder", token, last)
		}
		waiters[i].leave()
		last, waiters = token, slices.Delete(waiters, i, i+1)
	}
}

// wantBusy runs the CLI, and checks that it finds the lock held.
func wantBusy(s scene, args ...string) {
	s.Helper()
	out, err := exec.Command(pawl, append(args, "--url", s.store, s.key, "true")...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 75 {
		s.Errorf("pawl %v: got %v, want exit code 75\n%s", args, err, out)
	}
}

func semaphore(s scene) {
	w := s.worker(s.target)
	first := w.hold(s.key, "slots", 2)
	output(s.T, exec.Command(pawl, "run", "-n", "--slots=2", "--url", s.store, s.key, "true"))
	w.hold(s.key, "slots", 2)
	wantBusy(s, "run", "-n", "--slots=2")
	third := w.ask(s.key, "slots", 2)
	s.await(2, 1)
	first.leave()
	third.want("held")
}

func readersAndWriters(s scene) {
	w := s.worker(s.target)
	a, b := w.hold(s.key, "kind", "read"), w.hold(s.key, "kind", "read")
	writer := w.ask(s.key, "kind", "write")
	s.await(2, 1)
	a.leave()
	b.leave()
	writer.want("held")
	w.ask(s.key, "kind", "read", "wait", 0).want("LockHeldError")
	wantBusy(s, "run", "-n", "--shared")
}

func once(s scene) {
	w := s.worker(s.target)
	w.hold(s.key, "every", long).do("retry").want("left")
	running := w.hold(s.key, "every", long)
	s.wantText(w.ask(s.key, "every", long).want("LockHeldError"), "has already started, and may still be running")
	running.do("fail").want("SyntaxError")
	s.wantText(w.ask(s.key, "every", long).want("LockHeldError"), "has already run, and can run again in 3")
	wantBusy(s, "once", "--every=1h")
	w.hold(s.key+"2", "every", 500, "ttl", long).leave()
	w.hold(s.key+"2", "every", 500, "ttl", long, "wait", long)
	time.Sleep(600 * time.Millisecond)
	s.wantText(w.ask(s.key+"2", "every", 500).want("OverrunError"), "has not finished")
}

func hundredsOfLocks(s scene) {
	const locks, ttl = 300, 60_000
	w := s.worker(s.target)
	var all []*block
	var keys []string
	for i := range locks {
		keys = append(keys, fmt.Sprint(s.key, i))
		all = append(all, w.ask(keys[i], "ttl", ttl))
	}
	for _, b := range all {
		b.want("held")
	}
	awaitRenewal(s.T, s.redis, ttl, keys...)
	for _, b := range all {
		b.do("leave")
	}
	for _, b := range all {
		b.want("left")
	}
}

// There are more waiters than an asyncio thread pool has threads.
func manyWantOneKey(s scene) {
	w := s.worker(s.target)
	holder := w.ask(s.key, "ttl", long)
	token := holder.token()
	var waiters []*block
	for range 40 {
		waiters = append(waiters, w.ask(s.key, "ttl", long))
	}
	w.ask(s.key, "wait", 0).want("LockHeldError") // A try does not wait behind them.
	w.ask(s.key, "wait", 300, "ttl", long).want("LockHeldError")
	s.await(1, 1) // The others queue inside the worker.
	holder.leave()
	takeTurns(s, token, waiters...)
}

func cancelledAcquire(s scene) {
	w := s.worker(s.target)
	holder := w.hold(s.key, "ttl", long)
	waiter := w.ask(s.key, "ttl", long, "cancellable", true)
	s.await(1, 1)
	waiter.do("cancel").want("cancelled")
	s.await(1, 0)
	holder.leave()
}

func cancelledOnTheWay(s scene) {
	// The store has granted a period, but the response does not reach the client.
	g := startGateway(s.T, s.url)
	g.spoil("acquire", withholdAnswer)
	waiter := s.worker(g.URL).ask(s.key, "every", long, "ttl", long, "wait", long, "cancellable", true)
	s.await(1, 0)
	waiter.do("cancel").want("cancelled")
	s.await(0, 0)

	// A proxy forwards the acquire only after the client has withdrawn it.
	arrived, granted := make(chan *http.Request, 1), make(chan int, 1)
	g = startGateway(s.T, s.url)
	g.spoil("acquire", func(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
		body, _ := io.ReadAll(r.Body) // after a read error, the test fails because there is no grant
		late := r.Clone(s.Context())
		late.Body = io.NopCloser(bytes.NewReader(body))
		arrived <- late
		<-r.Context().Done()
	})
	g.spoil("withdraw", func(w http.ResponseWriter, _ *http.Request, server http.Handler) {
		answer := httptest.NewRecorder()
		server.ServeHTTP(answer, <-arrived)
		granted <- answer.Code
		fmt.Fprint(w, "{}")
	})
	waiter = s.worker(g.URL).ask(s.key, "ttl", long, "cancellable", true)
	polltest.Until(s.T, "the request", func() bool { return len(arrived) > 0 })
	waiter.do("cancel").want("cancelled")
	polltest.Until(s.T, "the late grant", func() bool { return len(granted) > 0 && <-granted == http.StatusOK })
	s.await(0, 0)
}

func askedAndForced(s scene) {
	w := s.worker(s.target)
	other, b := w.hold(s.key+"2"), w.hold(s.key, "ttl", short, "listen", true)
	if _, err := send(http.DefaultClient, s.url, "ask", object{"key": s.key, "why": "deploying"}); err != nil {
		s.Fatal(err)
	}
	s.wantText(b.want("asked"), "a user of pawl serve: deploying")
	b.do("check").want("valid")
	s.force()
	s.wantText(b.wantLoss(), "stuck since noon")
	other.leave()
}

// At max_hold, the holder is notified of a loss, but the key stays held until the holder has stopped
// its work.
func longestHold(s scene) {
	b := s.worker(s.target).hold(s.key, "ttl", long, "max_hold", short)
	b.awaitLoss()
	s.await(1, 0)
	s.wantText(b.wantLoss(), "is over")
	s.await(0, 0)
}

// Each lock keeps its own deadline, even after a nested lock was acquired and released.
func stoppedServer(s scene) {
	near := start(s.T, s.store)
	w, newcomer := s.worker(near.URL), s.worker(near.URL)
	lasting := w.hold(s.key+"lasting", "ttl", long)
	checked := w.hold(s.key, "ttl", short, "inner", s.key+"inner")
	unchecked := w.hold(s.key+"unchecked", "ttl", short, "inner", s.key+"inner")
	finished := w.hold(s.key+"finished", "ttl", short)
	near.kill()
	finished.do("leave")
	try, wait := w.ask(s.key+"new", "wait", 0), newcomer.ask(s.key+"new")

	s.take(s.key)
	checked.do("check").want("invalid")
	checked.wantLoss()
	s.wantText(unchecked.wantLoss(), near.URL)
	lasting.do("check").want("valid")
	finished.want("left")
	s.wantText(try.want("UnavailableError"), near.URL)
	wait.want("UnavailableError")
}

func restartedServer(s scene) {
	near := start(s.T, s.store)
	wire := testserver.StartProxy(s.T, strings.TrimPrefix(near.URL, "http://"))
	g := startGateway(s.T, "http://"+wire.Addr)
	w := s.worker(g.URL)
	renewed, released := w.hold(s.key+"2", "ttl", 2*short), w.hold(s.key, "ttl", long)
	waiter := s.worker("http://"+wire.Addr).ask(s.key, "ttl", long)
	s.await(1, 1)
	wire.Refuse()
	near.kill()
	failed := g.count("renew") + 1
	near.again("127.0.0.1:0")
	wire.Retarget(strings.TrimPrefix(near.URL, "http://"))
	polltest.Until(s.T, "a renewal is repeated", func() bool { return g.count("renew") > failed })
	released.do("leave")
	polltest.Until(s.T, "the release is repeated", func() bool { return g.count("release") > 1 })
	wire.Heal()

	released.want("left")
	waiter.want("held")
	s.await(1, 0)
	awaitRenewal(s.T, s.redis, 2*short, s.key+"2")
	renewed.leave()
}

// The shared server, or the private server's store, stops responding.
func silence(s scene) {
	wire, url := s.proxied()
	w := s.worker(url)
	checked, unchecked := w.hold(s.key, "ttl", short), w.hold(s.key+"2", "ttl", short)
	wire.Blackhole()
	try := w.ask(s.key+"3", "wait", 0)
	s.take(s.key)
	checked.do("check").want("invalid")
	unchecked.wantLoss()
	try.want("UnavailableError")
}

func lostAnswers(s scene) {
	g := startGateway(s.T, s.url)
	w := s.worker(g.URL)
	g.spoil("renew", withholdAnswer)
	renewed := w.hold(s.key+"2", "ttl", 2*short)

	g.spoil("acquire", dropAnswer, errorPage(502), errorPage(503), errorPage(504), halveRequest(s.url), errorPage(429), halveAnswer)
	g.spoil("release", errorPage(503), dropAnswer, halveAnswer)
	w.hold(s.key, "ttl", long).leave()
	s.await(0, 0)
	g.spoil("acquire", withholdAnswer)
	w.hold(s.key, "every", long, "ttl", long)

	polltest.Until(s.T, "renewals after the one that hangs", func() bool { return g.count("renew") > 2 })
	renewed.leave()
}

// The store has lost the lock, which only the release can detect. The first attempts to release don't
// reach the store.
func lossAtARelease(s scene) {
	g := startGateway(s.T, s.url)
	w := s.worker(g.URL)
	b := w.hold(s.key, "ttl", long)
	s.erase()
	g.spoil("release", errorPage(429), halveRequest(s.url), stoppingServer(s.T))
	b.do("leave").want("LockLostError")

	// After a 502, the first attempt may have succeeded, but the store has a record of the forced
	// release.
	b = w.hold(s.key, "ttl", long)
	s.force()
	g.spoil("release", errorPage(502))
	s.wantText(b.do("leave").want("LockLostError"), "stuck since noon")

	// A proxy duplicates the release of a lock that was still held. That is not a loss.
	g.spoil("release", sendTwice)
	w.hold(s.key, "ttl", long).leave()

	// The server restarts while the worker is blocked in its work, and still has an idle connection to
	// the old process.
	near := start(s.T, s.store)
	b = s.worker(near.URL).hold(s.key, "ttl", long)
	file := filepath.Join(s.TempDir(), "go on")
	b.do("leave", "until", file).want("blocked")
	s.erase()
	near.kill()
	write(s, file, "")
	near.again(strings.TrimPrefix(near.URL, "http://"))
	b.want("LockLostError")
}

// Python renews in threads, and keeps the lock. Node loses it, and must detect that before any timer
// fires.
func blockedEventLoop(s scene) {
	b := s.worker(s.target).hold(s.key, "ttl", short)
	file := filepath.Join(s.TempDir(), "go on")
	b.do("check", "until", file).want("blocked")
	if _, python := pythonOf[s.flavour]; !python {
		s.take(s.key)
		write(s, file, "")
		b.want("invalid")
		b.wantLoss()
		return
	}
	awaitRenewal(s.T, s.redis, short, s.key)
	write(s, file, "")
	b.want("valid")
	b.leave()
}

func write(s scene, file, text string) {
	s.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.Fatal(err)
	}
}

func loginsAndAnOwnCA(s scene) {
	const secret = "0123456789abcdef0123456789abcdef"
	certs, users := testserver.NewCertificates(s.T), filepath.Join(s.TempDir(), "users")
	write(s, users, "billing:"+secret+"/+=\n")
	url := start(s.T, s.store, "--users", users, "--operators", "billing", "--tls-cert", certs.ServerCert, "--tls-key", certs.ServerKey).URL
	as := func(password string) string { return strings.Replace(url, "//", "//billing:"+password+"@", 1) }
	ask := func(settings object) *block { return startWorker(s.T, s.flavour, settings).ask(s.key) }

	for _, settings := range []object{{"url": url, "token": secret + "/+=\n"}, {"url": as(secret + "%2F+=")}} {
		settings["ca"] = certs.CA
		b := ask(settings)
		b.want("held")
		b.leave()
	}
	s.wantText(ask(object{"url": url}).want("PawlError"), "certificate")
	refusal := ask(object{"url": as(secret), "ca": certs.CA}).want("PawlError")
	if !strings.Contains(refusal, "status 401") || strings.Contains(refusal, secret) {
		s.Errorf("got %q, want 401 and no password", refusal)
	}
}
