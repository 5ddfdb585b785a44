package pawlotel_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/metrics/pawlotel"
)

// collect installs global meter and tracer providers, and returns the reader and exporter that receive
// their data.
func collect() (*metric.ManualReader, *tracetest.InMemoryExporter) {
	reader, spans := metric.NewManualReader(), tracetest.NewInMemoryExporter()
	otel.SetMeterProvider(metric.NewMeterProvider(metric.WithReader(reader)))
	otel.SetTracerProvider(trace.NewTracerProvider(trace.WithSyncer(spans)))
	return reader, spans
}

func newClient(t *testing.T, b driver.Backend, opts *pawl.Options) *pawl.Client {
	t.Helper()
	c, err := pawl.New(b, opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func acquire(t *testing.T, ctx context.Context, l *pawl.Lock) *pawl.Lease {
	t.Helper()
	lease, err := l.Acquire(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, _ := collect()
		telemetry := pawlotel.New(nil)
		store := &backendtest.Faulty{Backend: memory.New(nil)}
		next, heard := recorder()
		c := newClient(t, telemetry.Backend(store), &pawl.Options{Observer: telemetry.Observer(next), TTL: 9 * time.Second, RenewEvery: 4 * time.Second})

		lease := acquire(t, t.Context(), c.Mutex("invoice/1"))
		if _, err := c.Mutex("invoice/1").TryAcquire(t.Context()); !errors.Is(err, pawl.ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
		time.Sleep(time.Second)
		if err := lease.Renew(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
		lease.Release(t.Context())
		lost := acquire(t, t.Context(), c.Mutex("report"))
		store.Fail(errors.New("connection refused"), backendtest.Renew)
		<-lost.Context(t.Context()).Done()
		acquire(t, t.Context(), c.Mutex("leader"))
		synctest.Wait()

		got := values(t, reader)
		want := strings.TrimSpace(`
pawl.lock.acquire.duration busy invoice: 1, 0s
pawl.lock.acquire.duration invoice: 1, 0s
pawl.lock.acquire.duration leader: 1, 0s
pawl.lock.acquire.duration report: 1, 0s
pawl.lock.blocker.age invoice: 1, 0s
pawl.lock.held invoice: 0{lock}
pawl.lock.held leader: 1{lock}
pawl.lock.held report: 0{lock}
pawl.lock.hold.duration expired report: 1, 8.01s
pawl.lock.hold.duration invoice: 1, 2s
pawl.lock.renew.errors report: 10{renewal}
pawl.lock.renew.margin invoice: 1, 7.01s
pawl.lock.store.duration acquire memory: 4, 0s
pawl.lock.store.duration release memory: 1, 0s
pawl.lock.store.duration renew memory error: 10, 0s
pawl.lock.store.duration renew memory: 1, 0s
pawl.lock.waiting invoice: 0{attempt}
pawl.lock.waiting leader: 0{attempt}
pawl.lock.waiting report: 0{attempt}
`)
		if got != want {
			t.Errorf("got\n%s\nwant\n%s", got, want)
		}
		for _, name := range []string{"Acquiring", "Acquired", "NotAcquired", "Renewed", "RenewFailed", "Lost", "Released"} {
			if _, ok := heard.Load(name); !ok {
				t.Errorf("the next Observer did not hear %s", name)
			}
		}
	})
}

// recorder returns an Observer, and a map that records the names of its callbacks that were called.
func recorder() (*pawl.Observer, *sync.Map) {
	o, heard := new(pawl.Observer), new(sync.Map)
	for f, v := range reflect.ValueOf(o).Elem().Fields() {
		v.Set(reflect.MakeFunc(f.Type, func([]reflect.Value) []reflect.Value {
			heard.Store(f.Name, true)
			return nil
		}))
	}
	return o, heard
}

// values returns the metrics, each with the values of its attributes.
func values(t *testing.T, reader *metric.ManualReader) string {
	t.Helper()
	var all metricdata.ResourceMetrics
	if err := reader.Collect(t.Context(), &all); err != nil {
		t.Fatal(err)
	}
	var lines []string
	add := func(m metricdata.Metrics, attributes attribute.Set, value string) {
		line := m.Name
		for _, a := range attributes.ToSlice() {
			line += " " + a.Value.String()
		}
		lines = append(lines, line+": "+value+m.Unit)
	}
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			switch data := m.Data.(type) {
			case metricdata.Sum[int64]:
				for _, p := range data.DataPoints {
					add(m, p.Attributes, fmt.Sprint(p.Value))
				}
			case metricdata.Histogram[float64]:
				for _, p := range data.DataPoints {
					add(m, p.Attributes, fmt.Sprintf("%d, %.3g", p.Count, p.Sum))
				}
			default:
				t.Errorf("%s: got %T", m.Name, data)
			}
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func TestSpans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, exporter := collect()
		telemetry := pawlotel.New(nil)
		c := newClient(t, memory.New(nil), &pawl.Options{Observer: telemetry.Observer(nil)})
		first := acquire(t, t.Context(), c.Mutex("k"))
		time.AfterFunc(time.Second, func() { first.Release(context.Background()) })

		ctx, request := otel.Tracer("test").Start(t.Context(), "request")
		lease := acquire(t, ctx, c.Mutex("k"))
		_, work := otel.Tracer("test").Start(lease.Context(ctx), "work")
		time.Sleep(2 * time.Second)
		work.End()
		if _, err := c.Mutex("k").TryAcquire(ctx); err == nil {
			t.Error("got a lock that is held")
		}
		if err := c.ForceRelease(ctx, "k", lease.ID(), "test"); err != nil {
			t.Error(err)
		}
		lease.Release(ctx)
		request.End()

		var got []string
		for _, s := range exporter.GetSpans() {
			if s.SpanContext.TraceID() != request.SpanContext().TraceID() {
				continue // a span of the first lease
			}
			line := fmt.Sprintf("%s: %v", s.Name, s.EndTime.Sub(s.StartTime).Round(time.Millisecond))
			if s.Parent.SpanID() == request.SpanContext().SpanID() {
				line += ", in the request"
			}
			for _, l := range s.Links {
				line += ", linked to " + nameOf(exporter, l.SpanContext.SpanID().String())
			}
			for _, a := range s.Attributes {
				if a.Key == "error.type" {
					line += ", " + a.Value.String()
				}
			}
			got = append(got, line)
		}
		want := []string{
			"lock acquire: 1s, in the request",
			"work: 2s, in the request",
			"lock acquire: 0s, in the request, busy",
			"lock hold: 2s, in the request, linked to lock acquire of 1s, forced",
			"request: 3s",
		}
		if !slices.Equal(got, want) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
}

func nameOf(exporter *tracetest.InMemoryExporter, id string) string {
	for _, s := range exporter.GetSpans() {
		if s.SpanContext.SpanID().String() == id {
			return fmt.Sprintf("%s of %v", s.Name, s.EndTime.Sub(s.StartTime).Round(time.Millisecond))
		}
	}
	return "nothing"
}
