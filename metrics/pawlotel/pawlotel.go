// Package pawlotel records OpenTelemetry metrics and spans for locks:
//
//	telemetry := pawlotel.New(nil)
//	client, err := pawl.New(telemetry.Backend(backend), &pawl.Options{Observer: telemetry.Observer(nil)})
//
// The metrics and spans go to the global providers: see [otel.SetMeterProvider] and
// [otel.SetTracerProvider].
//
// [Telemetry.Observer] records these metrics. Each has the attribute pawl.lock.class, which
// groups keys to limit cardinality: see [Options].
//
//	pawl.lock.acquire.duration  s          how long attempts took. error.type: busy, timeout, canceled or error
//	pawl.lock.blocker.age       s          how long the holder had held a lock when a caller timed out or found it busy
//	pawl.lock.waiting           {attempt}  attempts that are under way
//	pawl.lock.held              {lock}     locks that this process holds
//	pawl.lock.hold.duration     s          how long locks were held. If one was lost, error.type says why
//	pawl.lock.renew.margin      s          how much of the lease was left at a renewal: a small value is an early warning
//	pawl.lock.renew.errors      {renewal}  renewals that failed
//
// [Telemetry.Backend] records these metrics, with the attributes db.system.name and db.operation.name.
//
//	pawl.lock.store.duration    s          how long requests took. error.type: error if the store did not serve it
//	pawl.lock.store.pauses      {pause}    pauses of Redis after a restart or failover. It has no operation
//	pawl.lock.store.paused      s          how long they are known to last
//
// There are two spans, both with the attribute pawl.lock.key. "lock acquire" covers the attempt
// to acquire. "lock hold" lasts from the grant to the release or loss, and links to "lock
// acquire". Both are children of the span in the context passed to the acquire. Spans for the
// work done under the lock are their siblings, not their children.
package pawlotel

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/metrics/internal/measure"
)

// Options configure [Telemetry]. A nil *Options means the defaults.
type Options struct {
	// Class returns the class of a key, which is an attribute of most metrics. It must always return the
	// same class for a key, and may be called concurrently. By default the class is the part of the key
	// before the first '/' or ':', so "invoice/42" has the class "invoice".
	//
	// There are at most 200 classes. Keys in any further class are counted as "other".
	Class func(key string) string
}

// Telemetry records OpenTelemetry metrics and spans for one or more clients. Its methods are safe for
// concurrent use.
type Telemetry struct {
	classes *measure.Classes
	holds   sync.Map // *pawl.Lease → openSpan, for the leases that are still held
	tracer  trace.Tracer

	acquire, hold, margin, store metric.Float64Histogram
	blockerAge                   metric.Float64Histogram
	waiting, held                metric.Int64UpDownCounter
	renewErrors, pauses          metric.Int64Counter
	paused                       metric.Float64Counter
}

// An openSpan is the span of a lease that is still held.
type openSpan struct {
	span  trace.Span
	began time.Time
}

// scope is the OpenTelemetry instrumentation scope of the metrics and spans.
const scope = "github.com/pawlock/pawl/metrics/pawlotel"

// New returns a Telemetry that uses the global meter and tracer providers. You may set those
// providers after calling New.
func New(opts *Options) *Telemetry {
	if opts == nil {
		opts = new(Options)
	}
	meter := otel.Meter(scope)
	duration := func(name, description string) metric.Float64Histogram {
		return made(meter.Float64Histogram(name, metric.WithDescription(description), metric.WithUnit("s"),
			metric.WithExplicitBucketBoundaries(measure.Buckets()...)))
	}
	count := func(name, unit, description string) metric.Int64UpDownCounter {
		return made(meter.Int64UpDownCounter(name, metric.WithDescription(description), metric.WithUnit(unit)))
	}
	return &Telemetry{
		classes:    measure.NewClasses(opts.Class),
		tracer:     otel.Tracer(scope),
		acquire:    duration("pawl.lock.acquire.duration", "How long callers waited for a lock, until they got it or gave up."),
		blockerAge: duration("pawl.lock.blocker.age", "How long the holder had held a lock when a caller timed out or found it busy."),
		waiting:    count("pawl.lock.waiting", "{attempt}", "Acquire attempts in progress."),
		held:       count("pawl.lock.held", "{lock}", "Locks that this process holds."),
		hold:       duration("pawl.lock.hold.duration", "How long locks were held until they were released or lost."),
		margin:     duration("pawl.lock.renew.margin", "How much of the lease was left at a renewal."),
		renewErrors: made(meter.Int64Counter("pawl.lock.renew.errors",
			metric.WithDescription("Renewals that failed."), metric.WithUnit("{renewal}"))),
		pauses: made(meter.Int64Counter("pawl.lock.store.pauses",
			metric.WithDescription("Pauses after a restart or failover that delayed an acquire."), metric.WithUnit("{pause}"))),
		paused: made(meter.Float64Counter("pawl.lock.store.paused",
			metric.WithDescription("How long those pauses are known to last."), metric.WithUnit("s"))),
		store: duration("pawl.lock.store.duration", "How long requests to the store took."),
	}
}

// made returns the new instrument, and passes any error from its creation to OpenTelemetry's error
// handler. A provider reports an error only for an invalid name.
func made[I any](instrument I, err error) I {
	if err != nil {
		otel.Handle(err)
	}
	return instrument
}

// Backend wraps b to measure its requests. Pass the result to [pawl.New].
func (t *Telemetry) Backend(b driver.Backend) driver.Backend {
	store := attribute.String("db.system.name", b.Traits().Name)
	return measure.Backend(b, func(op string, took time.Duration, served bool) {
		attributes := []attribute.KeyValue{store, attribute.String("db.operation.name", op)}
		if !served {
			attributes = append(attributes, errorType("error"))
		}
		t.store.Record(context.Background(), took.Seconds(), metric.WithAttributes(attributes...))
	}, func(isNew bool, more time.Duration) {
		if isNew {
			t.pauses.Add(context.Background(), 1, metric.WithAttributes(store))
		}
		t.paused.Add(context.Background(), more.Seconds(), metric.WithAttributes(store))
	})
}

func errorType(name string) attribute.KeyValue { return attribute.String("error.type", name) }

func (t *Telemetry) class(key string) attribute.KeyValue {
	class, _ := t.classes.Of(key)
	return attribute.String("pawl.lock.class", class)
}

// Observer returns the observer to set in [pawl.Options]. If next is not nil, every event is also
// passed to next.
func (t *Telemetry) Observer(next *pawl.Observer) *pawl.Observer {
	return measure.JoinObservers(pawl.Observer{
		Acquiring: func(ctx context.Context, key string) {
			t.waiting.Add(ctx, 1, metric.WithAttributes(t.class(key)))
		},
		Acquired: func(ctx context.Context, lease *pawl.Lease, waited time.Duration, attempts int) {
			t.acquired(ctx, lease, waited)
		},
		NotAcquired: func(ctx context.Context, key string, waited time.Duration, err error) {
			t.attempted(ctx, key, waited, err)
		},
		Renewed: func(lease *pawl.Lease, took, left time.Duration) {
			t.margin.Record(context.Background(), left.Seconds(), metric.WithAttributes(t.class(lease.Key())))
		},
		RenewFailed: func(lease *pawl.Lease, err error, left time.Duration) {
			t.renewErrors.Add(context.Background(), 1, metric.WithAttributes(t.class(lease.Key())))
		},
		Lost: func(lease *pawl.Lease, err *pawl.LostError) {
			t.ended(lease, err)
		},
		Released: func(lease *pawl.Lease, held time.Duration, err error) {
			t.ended(lease, err)
		},
	}, next)
}

// attempted records the metrics and the span of an acquire that has just returned err, and returns the
// span's context.
func (t *Telemetry) attempted(ctx context.Context, key string, waited time.Duration, err error) trace.SpanContext {
	now, class := time.Now(), t.class(key)
	_, span := t.tracer.Start(ctx, "lock acquire", trace.WithTimestamp(now.Add(-waited)), trace.WithAttributes(attribute.String("pawl.lock.key", key)))
	attributes := []attribute.KeyValue{class}
	if err != nil {
		result := measure.Result(err)
		attributes = append(attributes, errorType(result))
		span.SetAttributes(errorType(result))
		if result != "busy" { // finding the lock held is a normal result, so the span is not marked as failed
			span.SetStatus(codes.Error, err.Error())
		}
	}
	span.End(trace.WithTimestamp(now))
	t.waiting.Add(ctx, -1, metric.WithAttributes(class))
	t.acquire.Record(ctx, waited.Seconds(), metric.WithAttributes(attributes...))
	if age, ok := measure.BlockerAge(err); ok {
		t.blockerAge.Record(ctx, age.Seconds(), metric.WithAttributes(class))
	}
	return span.SpanContext()
}

// acquired records a successful acquire, and starts the "lock hold" span of lease.
func (t *Telemetry) acquired(ctx context.Context, lease *pawl.Lease, waited time.Duration) {
	acquire := t.attempted(ctx, lease.Key(), waited, nil)
	_, span := t.tracer.Start(ctx, "lock hold", trace.WithLinks(trace.Link{SpanContext: acquire}), trace.WithAttributes(
		attribute.String("pawl.lock.key", lease.Key()), attribute.Int64("pawl.lock.token", int64(lease.Token().Number))))
	t.holds.Store(lease, openSpan{span, time.Now()})
	t.held.Add(ctx, 1, metric.WithAttributes(t.class(lease.Key())))
}

// ended ends the "lock hold" span of lease, and records the hold time. If err matches ErrLost, the
// lease was lost. Any other error means that the store did not confirm the release.
func (t *Telemetry) ended(lease *pawl.Lease, err error) {
	v, ok := t.holds.LoadAndDelete(lease)
	if !ok {
		return
	}
	h, ctx, class := v.(openSpan), context.Background(), t.class(lease.Key())
	attributes := []attribute.KeyValue{class}
	if reason := measure.LostReason(err); reason != "" {
		attributes = append(attributes, errorType(reason))
		h.span.SetAttributes(errorType(reason))
	}
	if err != nil {
		h.span.SetStatus(codes.Error, err.Error())
	}
	h.span.End()
	t.held.Add(ctx, -1, metric.WithAttributes(class))
	t.hold.Record(ctx, time.Since(h.began).Seconds(), metric.WithAttributes(attributes...))
}
