package nats

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/nats"
)

// nats examines the bucket of the locks. If there is none, it judges the one that the first
// lock will make.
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
	if _, err := nats.New(conn, nil).Inspect(bounded, "pawl-doctor", 1); err != nil { // names a setting or a right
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
	replicas := max(1, opening.Number(e.URL, "replicas"))
	if bucket != nil {
		replicas = bucket.Config.Replicas
	}
	e.natsReplicas(replicas, conn.ConnectedClusterName() != "", bucket)
	e.keys(bucket)
	durable := doctor.Cell{Answer: doctor.Unsure, Why: "a power failure may forget the latest locks (NATS-FLUSH)"}
	e.Found(natsFlush, doctor.Unknown, "", "sync_interval: always, in the block jetstream of the server's configuration",
		"the server does not tell its clients when it writes to the disk. By default that is every 2 minutes, and a power failure forgets the locks since then")
	e.Timed(ctx, func(ctx context.Context) error {
		_, err := look(ctx)
		return err
	})
	e.natsGuarantees(replicas, durable)
	return nil
}

// natsReplicas judges how many servers have the bucket, which is nil if there is none yet.
func (e *exam) natsReplicas(replicas int, clustered bool, bucket *jetstream.StreamInfo) {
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
		more = "replicas=3 in the URL, before the first lock"
	}
	switch {
	case !clustered && replicas > 1:
		e.Found(natsReplicas, doctor.Fail, "", "take replicas out of the URL", "the URL asks for %d servers, and this one is in no cluster", replicas)
	case !clustered:
		e.Found(natsReplicas, doctor.Pass, "", "", "one server has the locks, so none can take over without them")
	case replicas < 3:
		e.Found(natsReplicas, doctor.Warn, "", more, "the locks are on %s of the cluster: while one is down, nobody gets or renews a lock", plain.Count(replicas, "server", "servers"))
	case behind > 0:
		e.Found(natsReplicas, doctor.Warn, "", "start it, and look at "+stream+" info KV_pawl", "%d servers have the locks. Down or behind: %d", replicas, behind)
	default:
		e.Found(natsReplicas, doctor.Pass, "", "", "%d servers have the locks, and a majority decides", replicas)
	}
}

func (e *exam) natsGuarantees(replicas int, durable doctor.Cell) {
	const fenced = "tokens start at the clock if the last one is lost"
	majority := doctor.Holds("a majority of the servers with the bucket decides")
	lost := doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Holds("a majority has each grant"), Fencing: doctor.Holds(fenced), Liveness: doctor.Holds("after an election")}
	cut := doctor.Guarantee{Fault: doctor.Partition, Exclusion: doctor.Holds("a minority grants nothing"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach the majority")}
	if replicas < 3 {
		majority = doctor.Breaks("it has no servers to lose (NATS-REPLICAS)")
		lost = doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Impossible("no server takes over"), Fencing: doctor.Impossible("no server takes over"), Liveness: majority}
		cut = doctor.Guarantee{Fault: doctor.Partition, Exclusion: doctor.Holds("one server decides"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach the server")}
	}
	e.Conclude([4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Breaks("locks end early if the clock is set forward"), Fencing: doctor.Holds("the last token is in the bucket"), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: durable, Fencing: doctor.Holds(fenced), Liveness: doctor.Holds("when the server is back")},
		lost, cut,
	}, durable, doctor.Holds("in order of arrival"), majority)
}
