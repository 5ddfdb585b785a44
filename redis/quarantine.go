package redis

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// A Quarantine guards a store whose server may forget locks. That happens after a flush,
// after a restart without data or with an old snapshot, or if a replica without the lock
// is promoted.
//
// The store has a marker with the run ID of the server. If a server has another run ID,
// or no marker, it grants nothing until all earlier leases have ended. An Acquire gets a
// [*QuarantineError] meanwhile. Claims that have survived can be renewed and released.
//
// Give all clients of a store the same Quarantine. A new store also begins with a
// quarantine, unless [Bootstrap] says that nobody can hold anything.
//
// The clients need the right to run INFO, and each Acquire costs the server about ten
// microseconds more. The quarantine ends on the server's wall clock, so a step forward
// ends it early. Other programs that hold locks must keep to MaxTTL by themselves. If a
// claim is released with a longer Keep, a restart may end it.
//
// A cluster has no marker, because each key would need its own. There a Quarantine
// refuses nothing. It only makes the tokens of a key leap when its server has changed.
type Quarantine struct {
	// MaxTTL is the longest TTL that anybody may ask for: longer ones are
	// ErrInvalid. It is also how long a restarted server grants nothing.
	MaxTTL time.Duration

	// Slack is added to MaxTTL. After a failover it has to cover how long a
	// master that was cut off goes on accepting writes: with
	// min-replicas-to-write set, min-replicas-max-lag and a second more.
	// Default 1s.
	Slack time.Duration

	// Reseeded makes the quarantine last until a client has copied to the server
	// what the others remember, with [Reseed], instead of MaxTTL and Slack alone. It
	// is for the node of a quorum whose tokens have to rise whatever the clocks of the
	// servers do. A store that has never been used needs [Bootstrap] then, and if so
	// many nodes forget at once that the others are no majority, they need it too.
	// Default false.
	Reseeded bool

	// Config is what else the clients of the store have to agree on: for the
	// node of a quorum, the names of all nodes in order, say. The store keeps
	// it, and clients with another are refused. Default "".
	Config string
}

// untilReseeded is added to Slack, for the scripts, where time does not end the
// quarantine.
const untilReseeded = 10 * 365 * 24 * time.Hour

const (
	defaultSlack    = time.Second
	leastQuarantine = 2 * time.Second // acquire.lua and bootstrap.lua have it too
)

// quarantineHint also serves a quorum, which limits the TTL even without a quarantine.
const quarantineHint = "The quarantine sets this limit, and blocks all locks for as long on a new or restarted server. " +
	"Don't raise it beyond a few minutes. Give long jobs a separate prefix without a quarantine, as in redis://HOST?prefix=jobs/ " +
	"(Redlock always limits the TTL, so use a single server for them)"

// A QuarantineError says that the server may have forgotten what it has granted,
// and grants nothing until that has ended. errors.Is(err, driver.ErrRefused)
// holds: nothing was done.
type QuarantineError struct {
	Left time.Duration // until the server grants again, or can be reseeded; 0 when it waits for that
}

// Error implements the error interface.
func (e *QuarantineError) Error() string {
	if e.Left == 0 {
		return "in quarantine until it is reseeded: the server is new, was restarted, failed over or flushed, and may have forgotten leases and tokens"
	}
	return fmt.Sprintf("in quarantine for %v more: the server is new, was restarted, failed over or flushed, and may have forgotten leases", e.Left)
}

// Unwrap makes errors.Is(err, driver.ErrRefused) hold.
func (e *QuarantineError) Unwrap() error { return driver.ErrRefused }

// Is tells a client that the quarantine will end, so that Acquire waits for longer than a TTL.
func (e *QuarantineError) Is(target error) bool {
	return target == retry.ErrPassing || target == retry.ErrEnding && e.Left > 0
}

// A DisagreementError says that other clients of the store have another
// [Quarantine], so that neither can rely on it. errors.Is(err, driver.ErrInvalid)
// holds. To change it, stop all clients, wait for the longer MaxTTL, and call
// [Bootstrap] with the new one.
type DisagreementError struct {
	Theirs, Ours Quarantine
	Marker       string // the Redis key that stores Theirs
}

// Error implements the error interface.
func (e *DisagreementError) Error() string {
	var differ []string
	if e.Theirs.MaxTTL != e.Ours.MaxTTL {
		differ = append(differ, fmt.Sprintf("MaxTTL is %v, theirs %v", e.Ours.MaxTTL, e.Theirs.MaxTTL))
	}
	if e.Theirs.Slack != e.Ours.Slack {
		differ = append(differ, fmt.Sprintf("Slack is %v, theirs %v", e.Ours.Slack, e.Theirs.Slack))
	}
	if e.Theirs.Reseeded != e.Ours.Reseeded {
		differ = append(differ, fmt.Sprintf("Reseeded is %v, theirs %v", e.Ours.Reseeded, e.Theirs.Reseeded))
	}
	if e.Theirs.Config != e.Ours.Config {
		differ = append(differ, fmt.Sprintf("Config is %q, theirs %q", e.Ours.Config, e.Theirs.Config))
	}
	text := "other clients of the store have another Quarantine: " + strings.Join(differ, ", ")
	if e.Marker != "" {
		text += fmt.Sprintf(". To change it, stop all clients, wait until their locks have expired, and delete the Redis key %q", e.Marker)
	}
	return text
}

// Unwrap makes errors.Is(err, driver.ErrInvalid) hold.
func (e *DisagreementError) Unwrap() error { return driver.ErrInvalid }

// Bootstrap tells the store of node that nobody can hold anything in it, so that
// it grants at once: the caller has to know. It is for the first start of a
// store, and for a change of the [Quarantine], which replaces the old one. On a
// store in which somebody does hold something it lets another have it as well.
//
// A node that is a cluster is [driver.ErrUnsupported].
func Bootstrap(ctx context.Context, node Node, o *Options) error {
	b, err := newBackend(node, o)
	switch {
	case err != nil:
		return err
	case b.quarantine == nil:
		return &driver.FieldError{Field: "Quarantine", Why: "is nil: without one there is nothing to begin"}
	case b.sharded:
		return fmt.Errorf("%w: a cluster has no quarantine to begin without", driver.ErrUnsupported)
	}
	r, err := b.run(ctx, bootstrapScript, keys{node: b.names.node()}, b.quarantine.args()...)
	if err != nil {
		return err
	}
	r.int()
	return r.err
}

// validate returns q with its defaults, or a *driver.FieldError.
func (q *Quarantine) validate(t driver.Traits) (*Quarantine, error) {
	v := *q
	if v.Slack == 0 {
		v.Slack = defaultSlack
	}
	switch err := driver.ValidateTTL("Quarantine.MaxTTL", v.MaxTTL, t); {
	case err != nil:
		return nil, err
	case v.Slack < 0 || v.Slack > t.MaxTTL:
		return nil, &driver.FieldError{Field: "Quarantine.Slack", Why: fmt.Sprintf("is %v: it must be 0 to %v", v.Slack, t.MaxTTL)}
	case strings.ContainsAny(v.Config, "\n\r"):
		return nil, &driver.FieldError{Field: "Quarantine.Config", Why: fmt.Sprintf("%q has a new line", v.Config)}
	}
	// The script knows milliseconds.
	v.MaxTTL = v.MaxTTL.Truncate(time.Millisecond)
	v.Slack = wholeMilliseconds(v.Slack)
	return &v, nil
}

// marker returns the name of the marker, "" on a cluster.
func (b *backend) marker() string {
	if b.sharded {
		return ""
	}
	return b.names.node()
}

// quarantined reads why there was no grant.
func (b *backend) quarantined(code int64, r *reply) error {
	var err error
	if code == codeDisagree {
		err = &DisagreementError{Theirs: parseSettings(r.string()), Ours: *b.quarantine, Marker: b.marker()}
	} else {
		left := time.Duration(r.int()) * time.Millisecond
		if b.quarantine.Reseeded {
			left = max(0, left-untilReseeded)
		}
		err = &QuarantineError{Left: left}
	}
	return cmp.Or(r.err, err)
}

// args are the arguments of the scripts that say what q is.
func (q *Quarantine) args() []any {
	slack := q.Slack
	if q.Reseeded {
		slack += untilReseeded
	}
	return []any{q.MaxTTL.Milliseconds(), slack.Milliseconds(), q.Config}
}

// parseSettings reads what a marker says of the Quarantine of those who made it.
func parseSettings(s string) (q Quarantine) {
	f := append(strings.SplitN(s, " ", 3), "", "")
	q.MaxTTL, q.Slack, q.Config = wireDuration(f[0]), wireDuration(f[1]), f[2]
	if q.Slack >= untilReseeded {
		q.Slack, q.Reseeded = q.Slack-untilReseeded, true
	}
	return q
}

func wireDuration(s string) time.Duration {
	ms, err := strconv.ParseInt(s, 10, 64)
	if err != nil || ms < 0 || ms > math.MaxInt64/int64(time.Millisecond) {
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}
