package pawlprom_test

import (
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/metrics/pawlprom"
)

func TestTheGuideShowsTheMetricsOfAStuckLock(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	_, shown, _ := strings.Cut(string(page), "```text\n")
	shown, _, found := strings.Cut(shown, "```")
	if !found {
		t.Fatal("the guide shows no output")
	}

	synctest.Test(t, func(t *testing.T) {
		metrics, registry := pawlprom.New(nil), prometheus.NewRegistry()
		registry.MustRegister(metrics)
		client, err := pawl.New(metrics.Backend(memory.New(nil)), &pawl.Options{Wait: 5 * time.Second, Observer: metrics.Observer(nil)})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()

		if _, err := client.Mutex("invoice/42").Acquire(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Minute)
		if _, err := client.Mutex("invoice/42").Acquire(t.Context()); err == nil {
			t.Fatal("got a lock that is held")
		}

		scrape := httptest.NewRecorder()
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(scrape, httptest.NewRequest("GET", "/metrics", nil))
		for line := range strings.Lines(shown) {
			if !strings.Contains(scrape.Body.String(), "\n"+line) {
				t.Errorf("got no line %sin:\n%s", line, scrape.Body)
			}
		}
	})
}
