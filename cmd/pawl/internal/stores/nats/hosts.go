package nats

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	natsclient "github.com/nats-io/nats.go"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/nats"
)

// twoSystems reports whether two of the URL's hosts belong to separate JetStream systems. If so, it
// records the failure and the table of guarantees with [doctor.Exam.TwoStores].
//
// It compares the hosts with [apart]. Comparing cluster names would not work: two separate clusters can
// share a name, and gateways can join clusters with different names into one system.
func (e *exam) twoSystems(ctx context.Context) bool {
	if len(e.URL.Hosts) == 1 {
		return false
	}
	conns := make([]*natsclient.Conn, len(e.URL.Hosts))
	var all sync.WaitGroup
	for i := range conns {
		all.Go(func() {
			one := *e.URL
			one.Hosts = one.Hosts[i : i+1]
			conns[i], _ = opening.Client[*natsclient.Conn](nats.Opener(), &one) // a host that is down stays nil, and is reported below
		})
	}
	all.Wait()
	for i, c := range conns {
		if c == nil {
			e.NotCompared(natsReplicas, e.URL.Hosts[i].Addr())
		}
	}
	conns = slices.DeleteFunc(conns, func(c *natsclient.Conn) bool { return c == nil })
	for _, c := range conns {
		defer c.Close()
	}
	for i, c := range conns {
		if i == 0 {
			continue
		}
		switch apart(ctx, conns[0], c) {
		case doctor.Unsure:
			e.Found(natsReplicas, doctor.Unknown, c.ConnectedAddr(), "check that the server responds, and that the user may publish and subscribe to pawl.wake.*",
				"can't check whether it shares a JetStream with %s", conns[0].ConnectedAddr())
			e.Doubt("an address may lead to a second store (" + natsReplicas + ")")
		case doctor.Yes:
			e.Report.Kind = "NATS " + c.ConnectedServerVersion()
			e.TwoStores(natsReplicas, "list only the servers of one cluster, or repair the route between them",
				"%s and %s share no JetStream, so each could grant the same lock", conns[0].ConnectedAddr(), c.ConnectedAddr())
			return true
		}
	}
	return false
}

// apart reports whether the servers have two domains of JetStream, or whether both answer and no
// message gets from one to the other. It is unsure if a server is silent, or rejects the message.
func apart(ctx context.Context, a, b *natsclient.Conn) doctor.Answer {
	if id := a.ConnectedServerId(); id != "" && id == b.ConnectedServerId() {
		return doctor.No
	}
	if one, two := a.ConnectedDomain(), b.ConnectedDomain(); one != "" && two != "" && one != two {
		return doctor.Yes
	}
	sub, err := a.SubscribeSync("pawl.wake." + rand.Text())
	if err != nil {
		return doctor.Unsure
	}
	for range 40 { // retry, because a subscription takes a moment to reach the other servers
		if ctx.Err() != nil || b.Publish(sub.Subject, nil) != nil || b.FlushTimeout(5*doctor.Patience) != nil || a.FlushTimeout(5*doctor.Patience) != nil {
			return doctor.Unsure
		}
		if _, err := sub.NextMsg(50 * time.Millisecond); err == nil {
			return doctor.No
		}
		if a.LastError() != nil || b.LastError() != nil { // the user may lack the subject
			return doctor.Unsure
		}
	}
	return doctor.Yes
}
