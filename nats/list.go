package nats

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/record"
)

const (
	fewRecords = 100  // up to so many are read one by one
	page       = 1000 // records in one request to a consumer
)

// List implements record.Store. Subjects are hashes, so it reads all records whatever the prefix.
func (s *store) List(ctx context.Context, _ string) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		v, left, err := s.subjects(ctx)
		if err != nil {
			yield(record.Record{}, err)
			return
		}
		if len(left) > fewRecords {
			for subject, r := range s.consume(ctx, v, len(left)) {
				if _, ok := left[subject]; ok && !yield(r, nil) {
					return
				}
				delete(left, subject)
			}
		}
		for subject := range left {
			r, err := s.read(ctx, v, subject)
			if (r.Version != "" || err != nil) && !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// subjects returns those that have a record. It makes no bucket.
func (s *store) subjects(ctx context.Context) (_ *view, _ map[string]uint64, err error) {
	ctx, done := s.guard(ctx, api+"STREAM.INFO."+bucket)
	defer done(&err)
	stream, err := s.js.Stream(ctx, bucket) // not that of a view, because Info changes it
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil, nil
	}
	if err != nil && !s.lacksJetStream(err) {
		return nil, nil, fail(err)
	}
	v, lookErr := s.look(ctx)
	if err = cmp.Or(lookErr, err); err != nil {
		return nil, nil, err
	}
	all, err := stream.Info(ctx, jetstream.WithSubjectFilter(records+">"))
	if err != nil {
		return nil, nil, fail(err)
	}
	return v, all.State.Subjects, nil
}

// consume yields about n records with their subjects, in pages. It leaves out late writes, and
// ends at any error, as when the user may have no consumer. List reads the rest one by one.
func (s *store) consume(ctx context.Context, v *view, n int) iter.Seq2[string, record.Record] {
	return func(yield func(string, record.Record) bool) {
		ctx, done := s.guard(ctx, api+"CONSUMER.CREATE."+bucket)
		c, err := v.CreateConsumer(ctx, jetstream.ConsumerConfig{
			DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: records + ">",
			AckPolicy: jetstream.AckNonePolicy, MemoryStorage: true,
			InactiveThreshold: 5 * time.Second, // then the server deletes it
		})
		defer done(&err)
		if err != nil {
			return
		}
		for n > 0 && ctx.Err() == nil {
			batch, err := c.FetchNoWait(min(n, page))
			if err != nil {
				return
			}
			wanted := n
			for m := range batch.Messages() {
				n--
				meta, err := m.Metadata()
				if err != nil || late(m.Headers(), meta.Timestamp) {
					continue
				}
				if !yield(m.Subject(), record.Record{Version: strconv.FormatUint(meta.Sequence.Stream, 10), State: m.Data(), Now: v.latest()}) {
					return
				}
			}
			if n == wanted {
				return
			}
		}
	}
}
