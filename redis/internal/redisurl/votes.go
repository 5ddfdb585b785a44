package redisurl

import (
	"context"
	"net"
	"strconv"
	"time"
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
//
// A successor needs both a higher epoch and more sentinels. The epoch alone proves nothing, because
// a sentinel that is set up again restarts at 0. Nor does the count alone, because most sentinels
// still name the old master just after a failover.
func (v votes) successor(address string, epoch int) (next string, found bool) {
	own, named := v[address]
	if !named {
		own = support{v[silent].sentinels, epoch} // each silent sentinel may still name it
	}
	if own.epoch == unknownEpoch {
		return "", false
	}
	for other, s := range v {
		if other != silent && s.epoch > own.epoch && s.sentinels > own.sentinels {
			next, own, found = other, s, true
		}
	}
	return next, found
}

// abandoned reports whether a minority of the sentinels is silent, and all others name the same
// master, which is not at address. If none is silent, the client's own sentinel will announce the
// failover. If they disagree, a new lookup could reach the one that is wrong.
func (v votes) abandoned(address string) bool {
	quiet := v[silent].sentinels
	for master, s := range v {
		if master != silent && master != address {
			return quiet > 0 && len(v) == 2 && s.sentinels > quiet
		}
	}
	return false
}

// askVotes asks all listed sentinels for their master. It waits for at most half of the time that
// ctx has left, so that a frozen sentinel can't use up the time of a dial.
func (f *Follower) askVotes(ctx context.Context) votes {
	timeout := voteTimeout
	if end, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	answers := make(chan vote)
	for _, sentinel := range f.listed.addrs {
		go func() { answers <- f.askVote(ctx, sentinel) }()
	}
	v := make(votes)
	for range f.listed.addrs {
		a := <-answers
		v[a.master] = support{v[a.master].sentinels + 1, max(v[a.master].epoch, a.epoch)}
	}
	return v
}

type vote struct {
	master string
	epoch  int
}

func (f *Follower) askVote(ctx context.Context, sentinel string) vote {
	c, err := f.listed.dial(ctx, "tcp", sentinel)
	if err != nil {
		return vote{master: silent}
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	// During a failover, SENTINEL MASTER has the new epoch beside the old address. The address is
	// therefore requested separately, and last, so that it is never older than the epoch.
	r, err := exchangeAs(c, f.url.Get("sentinel_username"), f.url.Get("sentinel_password"),
		[]string{"SENTINEL", "MASTER", f.url.Path}, []string{"SENTINEL", "GET-MASTER-ADDR-BY-NAME", f.url.Path})
	if err != nil || len(r[1].items) != 2 {
		return vote{master: silent}
	}
	epoch, err := strconv.Atoi(r[0].field("config-epoch").text)
	if err != nil {
		return vote{master: silent}
	}
	return vote{net.JoinHostPort(r[1].items[0].text, r[1].items[1].text), epoch}
}
