package sentinel

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/hosts"
	"github.com/pawlock/pawl/redis/internal/inflight"
)

// A witness collects the [evidence] for a Sentinel client's master. It sends requests only when a
// grant needs them, so an idle client sends none.
type witness struct {
	follower *Follower
	node     redis.Node
	asking   inflight.Call // a round of questions
	closed   context.Context
	close    context.CancelFunc

	mu        sync.Mutex
	evidence  evidence  // guarded by mu
	peers     []string  // the sentinels that the last one knew, which the URL need not list; guarded by mu
	preferred string    // the sentinel that has last confirmed a master, or ""; guarded by mu
	askedAt   time.Time // when a sentinel was last asked; guarded by mu
	failedAt  time.Time // when a round last ended without a confirmation; guarded by mu
	refused   bool      // the last sentinel that named a master has refused to list its peers; guarded by mu
}

const (
	rounds       = 3 // for one grant: the first may have been started for another master
	roundTimeout = 2 * time.Second
	roundPause   = 250 * time.Millisecond // after a round that has failed
	listLife     = 30 * time.Second       // after this time, the list of replicas is requested again
)

func newWitness(f *Follower, node redis.Node) *witness {
	w := &witness{follower: f, node: node}
	w.evidence.listed = len(f.listed.Addrs())
	w.closed, w.close = context.WithCancel(context.Background())
	return w
}

// confirm returns nil if a grant counts that master has given to a request of the time sent.
func (w *witness) confirm(ctx context.Context, master string, sent time.Time) error {
	trusted := func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.evidence.trusts(master, sent)
	}
	for round := 0; !trusted(); round++ {
		if round == rounds || ctx.Err() != nil {
			return w.doubt(ctx, master)
		}
		if w.asking.Begin() {
			go func() {
				defer w.asking.End()
				w.round(trusted)
			}()
		}
		w.asking.Wait(ctx, roundPause+roundTimeout)
	}
	return nil
}

// doubt returns the error for a grant of master that does not count. The master has executed the
// request, so the error is no refusal, and the caller withdraws its claim.
func (w *witness) doubt(ctx context.Context, master string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	err := fmt.Errorf("the master %s may have been replaced: neither enough sentinels nor all of its replicas confirm it", master)
	if w.refused {
		err = fmt.Errorf("%w: give the sentinels' user +sentinel|sentinels and +sentinel|replicas, or accept two holders with quarantine=off", err)
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	return retry.Mark(err, retry.ErrPassing)
}

// round asks the master and the sentinels, one after another, until enough reports true. A slow
// server only gets a head start.
func (w *witness) round(enough func() bool) {
	w.mu.Lock()
	pause := roundPause - time.Since(w.failedAt)
	w.mu.Unlock()
	if pause > 0 {
		workers.Sleep(w.closed, pause)
	}

	ctx, cancel := context.WithTimeout(w.closed, roundTimeout)
	defer cancel()
	questions := w.questions()
	answered := make(chan struct{}, len(questions))
	for open := 0; !enough(); {
		var next <-chan time.Time
		if len(questions) > 0 {
			ask := questions[0]
			questions = questions[1:]
			open++
			go func() {
				ask(ctx)
				answered <- struct{}{}
			}()
			next = time.After(hosts.HeadStart)
		}
		if open == 0 || ctx.Err() != nil {
			w.mu.Lock()
			w.failedAt = time.Now()
			w.mu.Unlock()
			return
		}

		select {
		case <-answered:
			open--
		case <-next:
		case <-ctx.Done():
		}
	}
}

// questions returns the requests of one round. The master comes first, because its connection is
// already open, unless the list of its replicas is old.
func (w *witness) questions() (questions []func(context.Context)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	listed := slices.Clone(w.follower.listed.Addrs())
	rand.Shuffle(len(listed), func(i, j int) { listed[i], listed[j] = listed[j], listed[i] })

	seen := map[string]bool{"": true}
	for _, address := range slices.Concat([]string{w.preferred}, listed, w.peers) {
		if !seen[address] {
			seen[address] = true
			questions = append(questions, func(ctx context.Context) { _, _ = w.askSentinel(ctx, address) })
		}
	}
	if time.Since(w.askedAt) > listLife {
		return slices.Insert(questions, 1, w.askMaster)
	}
	return slices.Insert(questions, 0, w.askMaster)
}

// askSentinel adds a sentinel's view to the evidence, and returns the members that it reports.
func (w *witness) askSentinel(ctx context.Context, address string) ([]string, error) {
	asked := time.Now()
	w.mu.Lock()
	w.askedAt = asked
	if w.preferred == address {
		w.preferred = "" // until it has responded
	}
	w.mu.Unlock()

	conn, err := w.follower.listed.DialUnwatched(ctx, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	v, err := askSentinel(conn, w.follower.url)
	if err != nil {
		return nil, err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if w.evidence.noteSentinel(v, asked) {
		w.preferred = address
	}
	if v.master != "" {
		w.refused = !v.listsPeers
		w.peers = nil
		for _, p := range v.peers {
			w.peers = append(w.peers, p.address)
		}
	}
	return v.members, nil
}

// askMaster adds the master's INFO to the evidence. It sends a script, because the follower can tell
// which server has responded to one.
func (w *witness) askMaster(ctx context.Context) {
	w.mu.Lock()
	useless := len(w.evidence.replicas) == 0
	w.mu.Unlock()
	if useless {
		return
	}

	asked, mark := time.Now(), w.follower.responders.mark()
	v, err := w.node.Eval(ctx, "return redis.call('INFO', 'replication')", nil)
	info, _ := v.(string)
	master, known := w.follower.responders.since(mark)
	if err != nil || !known {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.evidence.noteInfo(master, info, asked)
}
