package pawlprom_test

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/metrics/pawlprom"
)

const (
	alerts    = "../alerts.yaml"
	dashboard = "../grafana.json"
)

func TestAlertRules(t *testing.T) {
	cmd := exec.Command(testserver.PrometheusProgram(t, "promtool"), "test", "rules", "alerts_test.yaml")
	cmd.Dir = ".."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// A real Prometheus scrapes a program that loses a lock. It must fire the alert, and have data for
// each panel of the dashboard. The alerts and the dashboard must use all scraped metrics, and no
// others.
func TestALostLockFiresTheAlert(t *testing.T) {
	reg := prometheus.NewRegistry()
	m := pawlprom.New(nil)
	reg.MustRegister(m)
	page := httptest.NewServer(promhttp.HandlerFor(reg, promhttp.HandlerOpts{}))
	defer page.Close()
	server := testserver.StartPrometheus(t, strings.TrimPrefix(page.URL, "http://"), alerts)

	store := &backendtest.Faulty{Backend: memory.New(nil)}
	c := newClient(t, m.Backend(store), &pawl.Options{Observer: m.Observer(nil), TTL: time.Hour, RenewEvery: 200 * time.Millisecond})
	lease := acquire(t, c.Mutex("invoice/2"))
	for title, exprs := range panels(t) {
		for _, expr := range exprs {
			polltest.UntilNil(t, "the panel "+title+" has data", func() error {
				acquire(t, c.Mutex("invoice/1")).Release(t.Context())
				if n, err := query(server, expr); n == 0 {
					return fmt.Errorf("nothing for %s (error: %v)", expr, err)
				}
				return nil
			})
		}
	}
	const lost = "PawlLockLost invoice deleted"
	if got := firing(t, server); slices.Contains(got, lost) {
		t.Errorf("got alerts %q before the loss", got)
	}

	store.Fail(&driver.LostError{Reason: driver.Deleted}, backendtest.Renew)
	<-lease.Context(t.Context()).Done()
	polltest.UntilNil(t, "the alert fires", func() error {
		if got := firing(t, server); !slices.Contains(got, lost) {
			return fmt.Errorf("got alerts %q", got)
		}
		return nil
	})

	var scraped []string
	if err := server.Get("/api/v1/label/__name__/values", url.Values{"match[]": {`{__name__=~"pawl_.*"}`}}, &scraped); err != nil {
		t.Fatal(err)
	}
	scraped = append(scraped, "pawl_run_exit_code", "pawl_run_exit_timestamp_seconds") // the CLI adds these to --metrics-file
	if got, want := used(t), metrics(scraped); !slices.Equal(got, want) {
		t.Errorf("the alerts and the dashboard use\n%q\nbut Prometheus has\n%q", got, want)
	}
}

// query returns how many of the results of expr are numbers, not NaN.
func query(server *testserver.Prometheus, expr string) (n int, err error) {
	var data struct {
		Result []struct{ Value [2]any }
	}
	err = server.Get("/api/v1/query", url.Values{"query": {expr}}, &data)
	for _, r := range data.Result {
		if v, err := strconv.ParseFloat(fmt.Sprint(r.Value[1]), 64); err == nil && !math.IsNaN(v) {
			n++
		}
	}
	return n, err
}

// firing returns the alerts that fire, each with the class and the reason.
func firing(t *testing.T, server *testserver.Prometheus) (names []string) {
	t.Helper()
	var data struct {
		Alerts []struct {
			State  string
			Labels map[string]string
		}
	}
	if err := server.Get("/api/v1/alerts", nil, &data); err != nil {
		t.Fatal(err)
	}
	for _, a := range data.Alerts {
		if a.State == "firing" {
			names = append(names, fmt.Sprint(a.Labels["alertname"], " ", a.Labels["class"], " ", a.Labels["reason"]))
		}
	}
	return names
}

// panels returns the dashboard's queries by panel title, with Grafana's variables substituted.
func panels(t *testing.T) map[string][]string {
	t.Helper()
	var board struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	text, err := os.ReadFile(dashboard)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &board); err != nil {
		t.Fatal(err)
	}
	queries := make(map[string][]string)
	for _, p := range board.Panels {
		for _, target := range p.Targets {
			queries[p.Title] = append(queries[p.Title], strings.NewReplacer("$class", ".*", "$__rate_interval", "1m").Replace(target.Expr))
		}
	}
	return queries
}

// used returns the metrics that the alerts and the dashboard name.
func used(t *testing.T) []string {
	t.Helper()
	var names []string
	for _, file := range []string{alerts, dashboard} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, regexp.MustCompile(`\bpawl_\w+`).FindAllString(string(text), -1)...)
	}
	return metrics(names)
}

// metrics returns the sorted names of the metrics to which the time series belong.
func metrics(series []string) []string {
	var names []string
	for _, s := range series {
		names = append(names, regexp.MustCompile(`_(bucket|sum|count)$`).ReplaceAllString(s, ""))
	}
	slices.Sort(names)
	return slices.Compact(names)
}
