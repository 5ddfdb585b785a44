package testserver

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A Prometheus is a Prometheus server.
type Prometheus struct {
	Addr string // host:port on the loopback interface

	*process
}

// PrometheusProgram returns the path of prometheus, promtool or prometheus-node-exporter. It skips the test if
// .ci/install has not unpacked them, or fails it if PAWL_REQUIRE names prometheus.
func PrometheusProgram(t testing.TB, name string) string {
	t.Helper()
	skipIfShort(t)
	program := filepath.Join(checkout(), ".bin/prometheus/usr/bin", name)
	if _, err := os.Stat(program); err != nil {
		Miss(t, "prometheus", err.Error()+": .ci/install unpacks it")
	}
	return program
}

// StartPrometheus starts a server, and waits until it responds. Every 200 ms, the server scrapes
// target, a host:port, and evaluates the rule file at the path rules.
func StartPrometheus(t testing.TB, target, rules string) *Prometheus {
	t.Helper()
	program := PrometheusProgram(t, "prometheus")
	rules, err := filepath.Abs(rules)
	if err != nil {
		t.Fatal(err)
	}
	dir := memoryDir(t)
	config := filepath.Join(dir, "prometheus.json")
	b, err := json.Marshal(map[string]any{ // JSON is valid YAML
		"global":         map[string]any{"scrape_interval": "200ms", "scrape_timeout": "200ms", "evaluation_interval": "200ms"},
		"rule_files":     []string{rules},
		"scrape_configs": []any{map[string]any{"job_name": "test", "static_configs": []any{map[string]any{"targets": []string{target}}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(config, b, 0o600); err != nil {
		t.Fatal(err)
	}
	addr := freeAddrs(t, 1)[0]
	p := &Prometheus{Addr: addr, process: newProcess(t, "Prometheus on "+addr)}
	p.run(exec.Command(program, "--config.file="+config, "--storage.tsdb.path="+filepath.Join(dir, "data"), "--web.listen-address="+addr))
	polltest.UntilNil(t, p.name+" answers", func() error { return p.Get("/api/v1/status/config", nil, nil) })
	return p
}

// StartNodeExporter starts node_exporter, and returns the URL of its metrics. It exports the text
// files in dir, and no metrics of the machine.
func StartNodeExporter(t testing.TB, dir string) string {
	t.Helper()
	program := PrometheusProgram(t, "prometheus-node-exporter")
	addr := freeAddrs(t, 1)[0]
	p := newProcess(t, "node_exporter on "+addr)
	p.run(exec.Command(program, "--web.listen-address="+addr, "--collector.disable-defaults", "--collector.textfile", "--collector.textfile.directory="+dir))
	page := "http://" + addr + "/metrics"
	polltest.UntilNil(t, p.name+" answers", func() error {
		r, err := http.Get(page)
		if err == nil {
			r.Body.Close()
		}
		return err
	})
	return page
}

// Get calls the HTTP API, and decodes the "data" field of the response into data.
func (p *Prometheus) Get(path string, query url.Values, data any) error {
	r, err := http.Get("http://" + p.Addr + path + "?" + query.Encode())
	if err != nil {
		return err
	}
	defer r.Body.Close()
	answer := struct {
		Status, Error string
		Data          any
	}{Data: data}
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
		return fmt.Errorf("%s: %s: %w", path, r.Status, err)
	}
	if answer.Status != "success" {
		return fmt.Errorf("%s: %s", path, answer.Error)
	}
	return nil
}
