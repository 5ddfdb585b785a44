package sentinel

import (
	"context"
	"net"
	"strconv"
	"time"

	"github.com/pawlock/pawl/redis/internal/resp"
)

// votes holds the support for each master that a sentinel names, by address. The sentinels that
// named none are counted under the address silent.
type votes map[string]support

// support is how many sentinels name a master, and the highest config-epoch among them.
type support struct{ sentinels, epoch int }

const (
	silent       = ""
	unknownEpoch = -1
	voteTimeout  = 2 * time.Second
)

// successor returns the master that has replaced the one at address, which was last seen in epoch.
func (v votes) successor(address string, epoch int) (next string, found bool) {
	best, named := v[address]
	if !named {
		best = support{v[silent].sentinels, epoch} // each silent sentinel may still name it
	}
	if best.epoch == unknownEpoch {
		return "", false
	}

	for other, s := range v {
		switch {
		case other == silent,
			s.epoch <= best.epoch,         // the count alone proves nothing: just after a failover, most sentinels still name the old master
			s.sentinels <= best.sentinels: // nor does the epoch alone: a sentinel that is set up again restarts at 0
			continue
		}
		next, found = other, true
		best = s
	}
	return next, found
}

// abandoned reports whether a minority of the sentinels is silent, and all others name the same
// master, which is not at address.
func (v votes) abandoned(address string) bool {
	quiet := v[silent].sentinels
	switch {
	case quiet == 0, // the client's own sentinel will announce the failover
		len(v) != 2: // the others disagree, so a new lookup could reach the one that is wrong
		return false
	}

	for master, s := range v {
		if master != silent && master != address {
			return s.sentinels > quiet
		}
	}
	return false
}

// askVotes asks all listed sentinels for their master.
func (f *Follower) askVotes(ctx context.Context) votes {
	timeout := voteTimeout
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(end)/2) // a frozen sentinel must not use up the time of a dial
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	answers := make(chan vote)
	for _, sentinel := range f.listed.Addrs() {
		go func() { answers <- f.askVote(ctx, sentinel) }()
	}
	v := make(votes)
	for range f.listed.Addrs() {
		a := <-answers
		before := v[a.master]
		v[a.master] = support{sentinels: before.sentinels + 1, epoch: max(before.epoch, a.epoch)}
	}
	return v
}

type vote struct {
	master string
	epoch  int
}

func (f *Follower) askVote(ctx context.Context, sentinel string) vote {
	c, err := f.listed.DialUnwatched(ctx, sentinel)
	if err != nil {
		return vote{master: silent}
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	// During a failover, SENTINEL MASTER has the new epoch beside the old address. The address is
	// therefore requested separately, and last, so that it is never older than the epoch.
	r, err := resp.ExchangeAs(c, f.url.Get("sentinel_username"), f.url.Get("sentinel_password"),
		[]string{"SENTINEL", "MASTER", f.url.Path}, []string{"SENTINEL", "GET-MASTER-ADDR-BY-NAME", f.url.Path})
	if err != nil || len(r[1].Items) != 2 {
		return vote{master: silent}
	}
	epoch, err := strconv.Atoi(r[0].Field("config-epoch").Text)
	if err != nil {
		return vote{master: silent}
	}
	return vote{net.JoinHostPort(r[1].Items[0].Text, r[1].Items[1].Text), epoch}
}
