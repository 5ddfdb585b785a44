package serve

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/serve/internal/claims"
)

const unchanged = "Try again"

func (h *Handler) inspect(w http.ResponseWriter, r *http.Request, u user) {
	ctx, cancel := context.WithTimeout(r.Context(), claims.LookTimeout)
	defer cancel()
	key, err := parameter(r, "key")
	var s driver.State
	paused := make(chan shownPause, 1)
	if err = cmp.Or(err, u.reach(key)); err == nil {
		go func() { paused <- h.health.pauseOf(ctx, key) }()
		s, err = h.allHolders(ctx, key)
	}
	if err != nil {
		send(w, h.storeFailed("inspect", key, err, unchanged))
		return
	}
	out := struct {
		Key     string         `json:"key"`
		Holders []claim        `json:"holders"`
		Waiters []claim        `json:"waiters"`
		Waiting int            `json:"waiting"`
		Last    uint64         `json:"last_token"`
		Notices []*shownNotice `json:"notices"`
		More    bool           `json:"more,omitempty"`

		shownPause
	}{key, []claim{}, []claim{}, s.Waiting, s.Last, []*shownNotice{}, false, <-paused}
	for _, holder := range s.Holders {
		if holder.Held {
			out.Holders = append(out.Holders, claimOf(holder))
		} else if len(out.Waiters) < maxWaitersShown {
			out.Waiters = append(out.Waiters, claimOf(holder))
		}
	}
	out.More = len(out.Holders) == maxClaims
	for _, n := range s.Notices {
		shown := noticeOf(&n)
		shown.Holder = nameOf(driver.Claim{Key: key, ID: n.Holder})
		out.Notices = append(out.Notices, shown)
	}
	send(w, answer{http.StatusOK, out})
}

// maxWaitersShown is the most waiters that /v1/lock lists.
const maxWaitersShown = 100

// allHolders returns the state of key with up to maxClaims holders, and at least the first
// maxWaitersShown waiters. It reads no further than that needs, because some stores need a request for
// each waiter that they list.
func (h *Handler) allHolders(ctx context.Context, key string) (driver.State, error) {
	s, err := h.client.Inspect(ctx, key)
	if err != nil || len(s.Holders) < maxWaitersShown {
		return s, err
	}

	var limit int
	switch holders := slices.IndexFunc(s.Holders, func(c driver.Holder) bool { return !c.Held }); {
	case holders < 0: // the read has not reached the queue
		limit = maxClaims
	case len(s.Holders)-holders < min(s.Waiting, maxWaitersShown): // the holders have left too little room for it
		limit = holders + maxWaitersShown
	default:
		return s, nil
	}
	return h.sender.Inspect(ctx, key, driver.Query{Limit: limit, AllowStale: true}, claims.LookTimeout)
}

func (h *Handler) store(w http.ResponseWriter, _ *http.Request, u user) {
	forced, lost := h.seen.last(u)
	var prefixes []string
	if u.bounded {
		prefixes = append([]string{}, u.prefixes...)
	}
	send(w, answer{http.StatusOK, struct {
		Store   string  `json:"store"`
		Fencing bool    `json:"fencing"`
		Fair    bool    `json:"fair"`
		Durable bool    `json:"durable"`
		User    string  `json:"user"`
		Role    string  `json:"role"`
		Since   int64   `json:"since_ms"`
		Lost    []event `json:"lost"`
		Forced  []event `json:"forced"`

		Prefixes []string `json:"prefixes,omitzero"`
		URL      string   `json:"url,omitempty"`
	}{
		h.traits.Name, h.traits.Fencing, h.traits.Fair, h.traits.Durable, u.name, u.role.String(),
		time.Since(h.seen.since).Milliseconds(), lost, forced, prefixes, h.opts.StoreURL,
	}})
}
