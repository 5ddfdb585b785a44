package nats

import (
	"context"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// [store.Confirm] publishes the message emptyRecord on the subject confirmations, which no lock
// uses. List reads that message too, and takes it for a key without holders.
const (
	confirmations = records + "confirmation"
	emptyRecord   = `{"key":"pawl-confirmation"}`
)

// anyRecords is the records' subject prefix, with a wildcard in place of "$KV". Within the bucket,
// both match the same subjects.
const anyRecords = "*.pawl."

// Confirm implements record.Confirmer.
//
// A bucket's leader serves reads locally. If it is cut off from the other servers, it keeps doing
// so for seconds, while they elect a new leader and change the record. Only writes need a
// majority, so Confirm writes to another subject, on the condition that the record has the given
// version. The record itself is unchanged, so the holder's next swap does not fail.
//
// While a conditional write is in flight, the leader rejects any other write whose condition names
// the same subject. It compares the subjects as strings. Confirm therefore names the record's
// subject with a wildcard (see anyRecords), so that it does not make a concurrent swap fail.
func (s *store) Confirm(ctx context.Context, key, version string) (_ bool, err error) {
	if s.last.Load().CachedInfo().Config.Replicas < 2 {
		return true, nil
	}
	if err := s.logins.await(ctx, s.nc); err != nil {
		return false, err
	}
	ctx, done := s.guard(ctx, records, confirmations)
	defer done(&err)
	sequence, _ := strconv.ParseUint(version, 10, 64) // version is empty if there is no record, which gives 0
	err = writeConfirmation(ctx, s.js, jetstream.WithExpectLastSequenceForSubject(sequence, anyRecords+name(key)))
	s.failover.noteWrite(err)
	switch {
	case otherVersion(err):
		return false, nil
	case err != nil:
		return false, unwritten(key, err)
	}
	return true, nil
}

// writeConfirmation makes a conditional write that changes no lock.
func writeConfirmation(ctx context.Context, js jetstream.JetStream, options ...jetstream.PublishOpt) error {
	m := &nats.Msg{Subject: confirmations, Data: []byte(emptyRecord), Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}}
	_, err := js.PublishMsg(ctx, m, append(options, jetstream.WithMsgTTL(time.Hour))...)
	return err
}
