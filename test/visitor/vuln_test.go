package visitor_test

import (
	"archive/zip"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// advisoryProxy returns the URL of a Go proxy. It has a vulnerability database of the time made, and
// these versions of example.com/lib. Without versions it fails to list them.
func advisoryProxy(t *testing.T, made time.Time, versions string) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		module, file, _ := strings.Cut(r.URL.Path[1:], "/@v/")
		version := strings.TrimSuffix(file, path.Ext(file))
		switch {
		case file == "list" && module == "golang.org/x/vulndb":
			fmt.Fprintln(w, "v0.1.0")
		case file == "list" && versions == "":
			http.Error(w, "out of order", http.StatusInternalServerError)
		case file == "list":
			fmt.Fprintln(w, versions)
		case path.Ext(file) == ".info":
			fmt.Fprintf(w, `{"Version": %q, "Time": %q}`, version, made.Format(time.RFC3339))
		case path.Ext(file) == ".mod":
			fmt.Fprintln(w, "module", module)
		case path.Ext(file) == ".zip":
			archive := zip.NewWriter(w)
			_, _ = archive.Create(module + "@" + version + "/README")
			_ = archive.Close()
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestTheCheckForAdvisoriesSaysWhatItDoesNotKnow(t *testing.T) {
	const (
		clean   = "echo No vulnerabilities found."
		finding = "echo '  Module: example.com/lib'; exit 3"
		two     = "v1.0.0\nv1.1.0"
		newer   = "example.com/lib v1.0.0 -> v1.1.0"
	)
	for _, c := range []struct {
		name              string
		days              int
		versions, scanner string
		want              string
		old, fails        bool
	}{
		{name: "a recent database", days: 13, versions: two, scanner: clean, want: "No vulnerabilities"},
		{name: "an old database", days: 15, versions: two, scanner: clean, want: newer, old: true},
		{name: "no newer version", days: 15, versions: "v1.0.0", scanner: clean, want: "no newer version", old: true},
		{name: "the proxy fails", days: 15, scanner: clean, want: "Can't list", old: true},
		{name: "a finding still fails", days: 15, versions: two, scanner: finding, want: newer, old: true, fails: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			repo := t.TempDir()
			if err := copyFile(filepath.Join(repo, ".ci/vuln"), "../../.ci/vuln"); err != nil {
				t.Fatal(err)
			}
			made := time.Now().UTC().AddDate(0, 0, -c.days)
			env := []string{
				"GOPROXY=" + advisoryProxy(t, made, c.versions), "GOSUMDB=off", "GOWORK=off",
				"GOMODCACHE=" + t.TempDir(), "GOFLAGS=-modcacherw -mod=mod", "SCANNER=" + c.scanner,
			}
			run(t, repo, env, "bash", "-ec", `mkdir -p .bin cmd/pawl
				printf '#!/bin/sh\n%s\n' "$SCANNER" >.bin/govulncheck
				chmod +x .bin/govulncheck
				cd cmd/pawl
				go mod init example.com/program
				go mod edit -require=example.com/lib@v1.0.0`)

			check := exec.CommandContext(t.Context(), ".ci/vuln")
			check.Dir, check.Env = repo, append(os.Environ(), env...)
			out, err := check.CombinedOutput()
			if (err != nil) != c.fails {
				t.Errorf("got %v and %q, want a failure: %t", err, out, c.fails)
			}
			for text, want := range map[string]bool{made.Format(time.DateOnly): true, c.want: true, "over two weeks": c.old} {
				if strings.Contains(string(out), text) != want {
					t.Errorf("got %q, want %q in it: %t", out, text, want)
				}
			}
		})
	}
}
