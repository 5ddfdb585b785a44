// Package pawlprom exports Prometheus metrics for locks:
//
//	metrics := pawlprom.New(nil)
//	prometheus.MustRegister(metrics)
//	client, err := pawl.New(metrics.Backend(backend), &pawl.Options{Observer: metrics.Observer(nil)})
//
// [Metrics.Observer] records these metrics:
//
//	pawl_acquire_total{class,result}      attempts that have ended: acquired, busy, timeout, canceled or error
//	pawl_acquire_wait_seconds{class}      how long callers waited, until they got the lock or gave up
//	pawl_blocker_age_seconds{class}       how long the holder had held a lock when a caller timed out or found it busy
//	pawl_waiting{class}                   attempts that are under way
//	pawl_held{class}                      locks that this process holds
//	pawl_hold_seconds{class}              how long locks were held until they were released
//	pawl_lost_total{class,reason}         locks that ended before they were released
//	pawl_renew_total{result}              renewals: renewed or error
//	pawl_renew_margin_seconds{class}      how much of the lease was left at a renewal: a small value is an early warning
//
// [Metrics.Backend] records the following metrics. The store label is the backend's name, such as
// redis.
//
//	pawl_store_pauses_total{store}          pauses of Redis after a restart or failover
//	pawl_store_paused_seconds_total{store}  how long they are known to last
//	pawl_store_up{store}                    1 if the store served the last request, else 0
//	pawl_store_request_seconds{store,op}    how long requests took
//
// The class label groups keys to limit cardinality: see [Options]. Each histogram is exported
// both as a native and as a classic histogram.
package pawlprom

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/metrics/internal/measure"
)

// Options configure [Metrics]. A nil *Options means the defaults.
type Options struct {
	// Class returns the class of a key, which is a label of most metrics. It must always return the same
	// class for a key, and may be called concurrently. By default the class is the part of the key
	// before the first '/' or ':', so "invoice/42" has the class "invoice".
	//
	// Prometheus keeps several time series for each class, so there are at most 200 classes. Keys in
	// any further class are counted as "other".
	Class func(key string) string
}

// Metrics collects lock metrics for one or more clients. It implements [prometheus.Collector].
// Its methods are safe for concurrent use.
type Metrics struct {
	classes *measure.Classes

	all              []prometheus.Collector // all of the collectors below
	acquired         *prometheus.CounterVec
	wait, blockerAge *prometheus.HistogramVec
	waiting, held    *prometheus.GaugeVec
	hold             *prometheus.HistogramVec
	lost, renewed    *prometheus.CounterVec
	margin, requests *prometheus.HistogramVec
	up               *prometheus.GaugeVec
	pauses, paused   *prometheus.CounterVec
}

// New returns a collector for you to register with Prometheus. Create only one per program.
func New(opts *Options) *Metrics {
	if opts == nil {
		opts = new(Options)
	}
	m := &Metrics{classes: measure.NewClasses(opts.Class)}
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return add(m, prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels))
	}
	gauge := func(name, help string, labels ...string) *prometheus.GaugeVec {
		return add(m, prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: name, Help: help}, labels))
	}
	histogram := func(name, help string, labels ...string) *prometheus.HistogramVec {
		return add(m, prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: name, Help: help, Buckets: measure.Buckets(),
			NativeHistogramBucketFactor: 1.1, NativeHistogramMaxBucketNumber: 100, NativeHistogramMinResetDuration: time.Hour,
		}, labels))
	}
	m.acquired = counter("pawl_acquire_total", "Completed acquire attempts, by result.", "class", "result")
	m.wait = histogram("pawl_acquire_wait_seconds", "How long callers waited for a lock, until they got it or gave up.", "class")
	m.blockerAge = histogram("pawl_blocker_age_seconds", "How long the holder had held a lock when a caller timed out or found it busy.", "class")
	m.waiting = gauge("pawl_waiting", "Acquire attempts in progress.", "class")
	m.held = gauge("pawl_held", "Locks that this process holds.", "class")
	m.hold = histogram("pawl_hold_seconds", "How long locks were held until they were released.", "class")
	m.lost = counter("pawl_lost_total", "Locks that were lost before they were released.", "class", "reason")
	m.renewed = counter("pawl_renew_total", "Renewals of locks.", "result")
	m.margin = histogram("pawl_renew_margin_seconds", "How much of the lease was left at a renewal.", "class")
	m.up = gauge("pawl_store_up", "1 if the store served the last request, else 0.", "store")
	m.pauses = counter("pawl_store_pauses_total", "Pauses after a restart or failover that delayed an acquire.", "store")
	m.paused = counter("pawl_store_paused_seconds_total", "How long those pauses are known to last.", "store")
	m.requests = histogram("pawl_store_request_seconds", "How long requests to the store took.", "store", "op")
	return m
}

func add[C prometheus.Collector](m *Metrics, c C) C {
	m.all = append(m.all, c)
	return c
}

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range m.all {
		c.Describe(ch)
	}
}

// Collect implements [prometheus.Collector]. It does not contact the store.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	for _, c := range m.all {
		c.Collect(ch)
	}
}

// class returns the class of key. For a new class it creates all time series at 0, because
// Prometheus does not count it as an increase if a series first appears with the value 1.
func (m *Metrics) class(key string) string {
	class, added := m.classes.Of(key)
	if !added {
		return class
	}
	for _, result := range measure.Results {
		m.acquired.WithLabelValues(class, result)
	}
	for _, reason := range []string{driver.Expired, driver.Stolen, driver.Forced, driver.Deleted, driver.MaxHold, driver.Suspended, driver.Closed} {
		m.lost.WithLabelValues(class, reason)
	}
	for _, v := range []*prometheus.GaugeVec{m.waiting, m.held} {
		v.WithLabelValues(class)
	}
	for _, v := range []*prometheus.HistogramVec{m.wait, m.blockerAge, m.hold, m.margin} {
		v.WithLabelValues(class)
	}
	return class
}

// Backend wraps b to measure its requests. Pass the result to [pawl.New].
func (m *Metrics) Backend(b driver.Backend) driver.Backend {
	store := b.Traits().Name
	m.pauses.WithLabelValues(store) // Prometheus sees no increase if a series first appears with the value 1
	m.paused.WithLabelValues(store)
	return measure.Backend(b, func(op string, took time.Duration, served bool) {
		up := 0.0
		if served {
			up = 1
		}
		m.up.WithLabelValues(store).Set(up)
		m.requests.WithLabelValues(store, op).Observe(took.Seconds())
	}, func(isNew bool, more time.Duration) {
		if isNew {
			m.pauses.WithLabelValues(store).Inc()
		}
		m.paused.WithLabelValues(store).Add(more.Seconds())
	})
}

// Observer returns the observer to set in [pawl.Options]. If next is not nil, every event is also
// passed to next.
func (m *Metrics) Observer(next *pawl.Observer) *pawl.Observer {
	return measure.JoinObservers(pawl.Observer{
		Acquiring: func(ctx context.Context, key string) {
			m.waiting.WithLabelValues(m.class(key)).Inc()
		},
		Acquired: func(ctx context.Context, lease *pawl.Lease, waited time.Duration, attempts int) {
			m.held.WithLabelValues(m.class(lease.Key())).Inc()
			m.attempted(lease.Key(), waited, nil)
		},
		NotAcquired: func(ctx context.Context, key string, waited time.Duration, err error) {
			m.attempted(key, waited, err)
		},
		Renewed: func(lease *pawl.Lease, took, left time.Duration) {
			m.renewed.WithLabelValues("renewed").Inc()
			m.margin.WithLabelValues(m.class(lease.Key())).Observe(left.Seconds())
		},
		RenewFailed: func(lease *pawl.Lease, err error, left time.Duration) {
			m.renewed.WithLabelValues("error").Inc()
		},
		Lost: func(lease *pawl.Lease, err *pawl.LostError) {
			m.ended(lease.Key(), err)
		},
		Released: func(lease *pawl.Lease, held time.Duration, err error) {
			m.hold.WithLabelValues(m.class(lease.Key())).Observe(held.Seconds())
			m.ended(lease.Key(), err)
		},
	}, next)
}

// attempted records the metrics of an acquire that has returned err.
func (m *Metrics) attempted(key string, waited time.Duration, err error) {
	class, result := m.class(key), measure.Result(err)
	m.waiting.WithLabelValues(class).Dec()
	m.acquired.WithLabelValues(class, result).Inc()
	if result != "busy" { // "busy" comes from a TryAcquire, which does not wait, so it has no wait time to record
		m.wait.WithLabelValues(class).Observe(waited.Seconds())
	}
	if age, ok := measure.BlockerAge(err); ok {
		m.blockerAge.WithLabelValues(class).Observe(age.Seconds())
	}
}

// ended records that a lock is no longer held. If err matches ErrLost, it also counts the lock as
// lost.
func (m *Metrics) ended(key string, err error) {
	class := m.class(key)
	m.held.WithLabelValues(class).Dec()
	if reason := measure.LostReason(err); reason != "" {
		m.lost.WithLabelValues(class, reason).Inc()
	}
}
