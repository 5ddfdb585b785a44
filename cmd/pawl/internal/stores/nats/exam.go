package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/nats"
)

// nats examines the bucket that stores the locks. If it does not exist yet, the checks apply to the
// bucket that the first lock will create.
func (e *exam) nats(ctx context.Context) error {
	conn, err := e.connect()
	if err != nil {
		return err
	}
	defer conn.Close()
	if e.twoSystems(ctx) {
		return nil
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	look := func(ctx context.Context) (*jetstream.StreamInfo, error) {
		ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
		defer cancel()
		stream, err := js.Stream(ctx, "KV_pawl")
		switch {
		case err == nil:
			return stream.CachedInfo(), nil
		case errors.Is(err, jetstream.ErrStreamNotFound):
			return nil, nil
		}
		return nil, err
	}
	bounded, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	if _, err := nats.New(conn, nil).Inspect(bounded, "pawl-doctor", driver.Query{Limit: 1, AllowStale: true}); err != nil { // the backend's error names the setting or permission to fix
		return err
	}
	bucket, err := look(ctx)
	if err != nil {
		return err
	}
	if err := e.rights(ctx, js, bucket == nil); err != nil {
		return err
	}
	e.Report.Kind = "NATS " + conn.ConnectedServerVersion()
	single, err := nats.SingleServer(ctx, conn, bucket)
	if err != nil {
		return err
	}
	ownJetStream, _ := conn.ConnectedServerJetStream() // a leaf node without it uses that of its hub
	replicas := opening.Number(e.URL, "replicas")
	if replicas == 0 && !single && conn.ConnectedClusterName() != "" {
		replicas = 3
	}
	if bucket != nil {
		replicas = bucket.Config.Replicas
	}
	e.natsReplicas(replicas, single, ownJetStream, bucket)
	if single {
		replicas = 1
	}
	e.keys(bucket)
	durable := doctor.Cell{Answer: doctor.Unsure, Why: "a power failure may lose the latest locks (NATS-FLUSH)"}
	e.Found(natsFlush, doctor.Unknown, "", "set sync_interval: always in the jetstream block of the server's configuration",
		"clients can't see how often the server flushes to disk. The default is every 2 minutes, and a power failure loses the locks granted since the last flush")
	e.Timed(ctx, func(ctx context.Context) error {
		_, err := look(ctx)
		return err
	})
	e.natsGuarantees(replicas, durable)
	return nil
}

// natsReplicas checks how many servers store the bucket. The argument bucket is nil if it does not
// exist yet.
func (e *exam) natsReplicas(replicas int, single, ownJetStream bool, bucket *jetstream.StreamInfo) {
	behind := 0
	if bucket != nil && bucket.Cluster != nil {
		for _, r := range bucket.Cluster.Replicas {
			if r.Offline || !r.Current {
				behind++
			}
		}
	}
	stream := plain.Command("nats", "--server", e.URL.Scheme+"://"+e.URL.Hosts[0].String(), "stream")
	more := stream + " edit KV_pawl --replicas 3"
	if bucket == nil {
		more = "remove replicas from the URL"
	}
	switch {
	case single && ownJetStream && opening.SeveralHosts(e.URL):
		e.Found(natsReplicas, doctor.Fail, "", "list only one server, or join the servers into a cluster", "the URL lists several hosts, but this server is not in a cluster: locks are rejected")
	case single && replicas > 1 && bucket != nil:
		e.Found(natsReplicas, doctor.Fail, "", "before the next restart, upgrade all clients and take any lock, as with pawl run any-key -- true. Don't delete the bucket",
			"the bucket names %d replicas, but its server is not in a cluster, and won't load it after a restart", replicas)
	case single && replicas > 1:
		e.Found(natsReplicas, doctor.Fail, "", "remove replicas from the URL", "the URL requests %d replicas, but this server is not in a cluster", replicas)
	case single:
		e.Found(natsReplicas, doctor.Pass, "", "", "the locks are on a single server, which is not in a cluster")
	case replicas < 3:
		e.Found(natsReplicas, doctor.Warn, "", more, "the locks are on only %s of the cluster: a single failure stops clients from acquiring and renewing locks", plain.Count(replicas, "server", "servers"))
	case bucket == nil:
		e.Found(natsReplicas, doctor.Pass, "", "", "there is no bucket yet, and the first lock requests %d replicas", replicas)
	case behind > 0:
		e.Found(natsReplicas, doctor.Warn, "", "start any server that is down, and check "+stream+" info KV_pawl", "the locks are replicated to %d servers, with %d down or lagging", replicas, behind)
	default:
		e.Found(natsReplicas, doctor.Pass, "", "", "%d servers have the locks, and a majority decides", replicas)
	}
}

func (e *exam) natsGuarantees(replicas int, durable doctor.Cell) {
	const fenced = "if the last token is lost, tokens restart from the current time"
	majority := doctor.Holds("a majority of the bucket's replicas decides")
	lost := doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Holds("a majority has each grant"), Fencing: doctor.Holds(fenced), Liveness: doctor.Holds("after an election")}
	cut := doctor.Guarantee{Fault: doctor.Partition, Exclusion: doctor.Holds("a minority can't grant locks"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach the majority")}
	if replicas < 3 {
		majority = doctor.Breaks("the bucket can't tolerate a server failure (NATS-REPLICAS)")
		lost = doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Impossible("no server takes over"), Fencing: doctor.Impossible("no server takes over"), Liveness: majority}
		cut = doctor.Guarantee{Fault: doctor.Partition, Exclusion: doctor.Holds("one server decides"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach the server")}
	}
	e.Conclude([4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Breaks("locks expire early if the clock steps forward"), Fencing: doctor.Holds("the last token is in the bucket"), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: durable, Fencing: doctor.Holds(fenced), Liveness: doctor.Holds("when the server is back")},
		lost, cut,
	}, durable, doctor.Holds(doctor.FairOrder), majority)
}
