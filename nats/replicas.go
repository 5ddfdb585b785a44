package nats

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/driver"
)

// Before NATS 2.15, a server that is in no cluster accepts an update of a stream to several replicas,
// and can't load that stream after its next restart. Such a bucket is called damaged here. A cluster
// name does not rule that out, because a single leaf node reports its own name as one.

// settingsTimeout limits each request that is about the bucket's settings, and precedes a grant.
const settingsTimeout = time.Second

// replicaCounts returns the numbers of replicas to ask for, best first.
func (s *store) replicaCounts() []int {
	switch {
	case s.Replicas != 0:
		return []int{s.Replicas}
	case s.nc.ConnectedClusterName() == "":
		return []int{1}
	}
	return []int{3, 2, 1}
}

// mayAllowFewer reports whether a request that failed with err might succeed with fewer replicas.
func mayAllowFewer(err error) bool {
	switch code(err) {
	case noPeers, noCluster, noTier, accountFull, serverFull, noStorage, tooManyStreams:
		return true
	}
	return false
}

// migrate improves an existing bucket, once for each client. It adds replicas in a cluster, and repairs
// a damaged bucket. It also switches the discard policy from DiscardOld to DiscardNew. If the bucket is
// given a size limit later, it then rejects new records instead of dropping old ones.
//
// After a failure, such as a missing permission, the bucket works as before. It has no size limit yet,
// because the function check rejects a bucket that has both a limit and DiscardOld.
func (s *store) migrate(ctx context.Context, v *view) {
	info := v.CachedInfo()
	c := info.Config
	wantsReplicas := c.Replicas < s.replicaCounts()[0]
	mayBeDamaged := c.Replicas > 1 && !replicated(info)
	discardsOld := c.Discard != jetstream.DiscardNew
	needsChange := wantsReplicas || mayBeDamaged || discardsOld
	if !needsChange || s.migrated.Swap(true) {
		return
	}

	c.Discard = jetstream.DiscardNew
	switch place, _ := s.placement(ctx, info); {
	case place == onSingleServer && mayBeDamaged:
		c.Replicas = 1
		_ = s.update(ctx, c)
		return
	case place == inCluster && s.addReplicas(ctx, c):
		return
	}
	if discardsOld {
		_ = s.update(ctx, c)
	}
}

// addReplicas updates the bucket to c, with as many replicas as the cluster allows. It returns false if
// the cluster allows no more than c has.
func (s *store) addReplicas(ctx context.Context, c jetstream.StreamConfig) bool {
	had := c.Replicas
	for _, c.Replicas = range s.replicaCounts() {
		if c.Replicas <= had {
			break
		}
		if err := s.update(ctx, c); !mayAllowFewer(err) {
			return true
		}
	}
	return false
}

// repairReopened is called with a bucket that this client has just created. If that already has
// messages, the server has reopened the files of a damaged bucket. They still name several replicas,
// and only an update rewrites that number.
func (s *store) repairReopened(ctx context.Context, created *jetstream.StreamInfo) {
	if created.State.LastSeq > 0 && !replicated(created) {
		_ = s.update(ctx, created.Config)
	}
}

func (s *store) update(ctx context.Context, c jetstream.StreamConfig) (err error) {
	ctx, done := s.guard(ctx, api+"STREAM.UPDATE."+bucket)
	defer done(&err)
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	_, err = s.js.UpdateStream(ctx, c)
	return err
}

// A placement says whether the bucket's server is in a cluster.
type placement int32

const (
	notAsked placement = iota
	onSingleServer
	inCluster
	undisclosed // the server won't tell this user
)

// placement returns the placement of the bucket that info describes. It fails if the server did not
// respond, and then the next call asks again.
//
// To find out, it asks to create the bucket again, with three replicas. That changes nothing, and only
// a single server rejects the number before it notices that the bucket exists.
func (s *store) placement(ctx context.Context, info *jetstream.StreamInfo) (placement, error) {
	switch known := placement(s.knownPlacement.Load()); {
	case replicated(info):
		return inCluster, nil
	case clusterName(info) == "":
		return onSingleServer, nil
	case known != notAsked:
		return known, nil
	}

	c := info.Config
	c.Replicas = 3
	bounded, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	_, err := s.createStream(bounded, c)

	var found placement
	switch {
	case code(err) == noCluster:
		found = onSingleServer
	case err == nil, errors.Is(err, jetstream.ErrStreamNameAlreadyInUse):
		found = inCluster
	case errors.Is(err, fs.ErrPermission), mayAllowFewer(err):
		found = undisclosed
	default:
		return notAsked, fail(err)
	}
	s.knownPlacement.Store(int32(found))
	return found, nil
}

// SingleServer reports whether the locks of conn are on a NATS server that is in no cluster. The
// argument info describes the bucket, and is nil if that does not exist yet. If the server can't be
// asked, it counts as single if its cluster is named after it, as that of a single leaf node is.
func SingleServer(ctx context.Context, conn *nats.Conn, info *jetstream.StreamInfo) (bool, error) {
	if info == nil {
		hasJetStream, _ := conn.ConnectedServerJetStream()
		cluster := conn.ConnectedClusterName()
		return hasJetStream && (cluster == "" || cluster == conn.ConnectedServerName()), nil
	}
	return newStore(conn, nil).singleServer(ctx, info)
}

func (s *store) singleServer(ctx context.Context, info *jetstream.StreamInfo) (bool, error) {
	place, err := s.placement(ctx, info)
	if place == undisclosed {
		return info.Cluster.Name == info.Cluster.Leader, nil
	}
	return place == onSingleServer, err
}

var errStandalone = fmt.Errorf("%w: the URL lists several hosts, but this NATS server is not in a cluster, so another could grant the same lock: "+
	"list only the server that has today's locks, or join the servers into a cluster", driver.ErrUnsupported)

// checkOneStore fails if the URL's other hosts may have buckets of their own.
func (s *store) checkOneStore(ctx context.Context, info *jetstream.StreamInfo) error {
	// Leaf nodes without JetStream share the bucket of their hub.
	onAnotherServer := info.Cluster != nil && info.Cluster.Leader != s.nc.ConnectedServerName()
	if onAnotherServer && (s.nc.ConnectedClusterName() != "" || clusterName(info) != "") {
		return nil
	}

	single, err := s.singleServer(ctx, info)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", driver.ErrRefused, err)
	case single:
		return errStandalone
	}
	return nil
}

// replicated reports whether several servers really have the bucket.
func replicated(info *jetstream.StreamInfo) bool {
	return info.Cluster != nil && len(info.Cluster.Replicas) > 0
}

func clusterName(info *jetstream.StreamInfo) string {
	if info.Cluster == nil {
		return ""
	}
	return info.Cluster.Name
}
