package main

import (
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// node_exporter serves all files of a machine on one page, and refuses them if they have
// the same metric twice.
func TestNodeExporterTakesTheMetricsOfSeveralLocks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	page := testserver.StartNodeExporter(t, dir)
	for _, lock := range []string{"backup/a", "backup/b"} {
		cmd := exec.Command("pawl", "run", "--url", "file://"+t.TempDir(), "--metrics-file", dir+"/"+strings.ReplaceAll(lock, "/", "-")+".prom", lock, "true")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", cmd, err, out)
		}
	}
	r, err := http.Get(page)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	got, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`pawl_acquire_total{class="backup",lock="backup/a",result="acquired"} 1`,
		`pawl_acquire_total{class="backup",lock="backup/b",result="acquired"} 1`,
		`pawl_run_exit_code{lock="backup/a"} 0`,
		`node_textfile_scrape_error 0`,
		`node_textfile_mtime_seconds{file="` + dir + `/backup-a.prom"}`,
	} {
		if !strings.Contains(string(got), "\n"+want) {
			t.Errorf("got\n%s\nwithout %s", got, want)
		}
	}
}
