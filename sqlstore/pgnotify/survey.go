package pgnotify

import (
	"context"
	"slices"
	"sync"
	"time"
)

// survey is pawl doctor's search for the writable server. It compares the servers at all addresses of
// all hosts, and then chooses one as a client would. It also returns the addresses whose servers it
// could not compare.
func (h *hosts) survey(ctx context.Context) (o outcome, unheard []string) {
	if deadline, ok := ctx.Deadline(); ok { // use only a third of the time, because the doctor's other checks need the rest
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/3)
		defer cancel()
	}
	_, split := h.choice.state()
	r := &round{split: split}
	var all []answer
	for _, answers := range h.askEveryAddress(ctx) {
		for _, a := range answers {
			h.choice.compare(all, a)
			all = append(all, a)
			// A server need not listen at both addresses of localhost.
			if !a.told() && !(a.local() && slices.ContainsFunc(answers, func(b answer) bool { return b.local() && b.told() })) {
				unheard = append(unheard, a.name)
			}
		}
		r.answers = append(r.answers, firstWriter(slices.Values(answers)))
	}
	o = h.decide(r)
	closeAllBut(all, o.conn)
	return o, unheard
}

// askEveryAddress returns the answers by host, and then by address.
func (h *hosts) askEveryAddress(ctx context.Context) [][]answer {
	answers := make([][]answer, len(h.each))
	var all sync.WaitGroup
	for i, host := range h.each {
		all.Go(func() {
			list := host.lookup(ctx)
			answers[i] = make([]answer, len(list))
			for j, at := range list {
				all.Go(func() { answers[i][j] = h.askAddress(ctx, i, at) })
			}
		})
	}
	all.Wait()
	return answers
}
