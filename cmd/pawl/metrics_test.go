package main

import (
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// node_exporter merges all metrics files of a machine into one page, and rejects them if a series
// occurs twice.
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

// The test writes the result as the holder's pawl would, under the flock of the directory.
func TestASkipKeepsAResultThatIsBeingWritten(t *testing.T) {
	t.Parallel()
	const result = `pawl_run_exit_code{lock="k"} 3` + "\n"
	url, file := fileURL(t), filepath.Join(t.TempDir(), "k.prom")
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		t.Fatal(err)
	}
	if err := lockFile(dir, 0); err != nil {
		t.Fatal(err)
	}
	ask(t, url, "once", "--every", "1h", "k", "true")
	skipped := startPawl(t, url, "once", "--every", "1h", "--metrics-file", file, "k", "true")
	time.Sleep(time.Second)
	if err := os.WriteFile(file, []byte("# TYPE pawl_run_exit_code gauge\n"+result), 0o600); err != nil {
		t.Fatal(err)
	}
	dir.Close()
	skipped.wait()
	if got := read(t, file); !strings.Contains(got, result) || !strings.Contains(got, `result="busy"} 1`) {
		t.Errorf("got\n%s\nwant the skip, and %s", got, result)
	}
}
