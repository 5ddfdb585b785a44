package compat_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The releases that tests name. Each needs a reason in released.txt.
const (
	firstRelease       = "d11ed81"
	secondRelease      = "7d17174" // the first with SQL, NATS and pawl serve
	lastWithoutHistory = "40a008e" // its records have no write IDs
	firstWithObjects   = "5724741" // the first with Kubernetes and S3
	lastWithoutPersist = "fc67890" // it ends all claims in files at a reboot
	firstWithPersist   = "e18f67b"
)

func lastRelease(t *testing.T) program {
	t.Helper()
	commits := selectedSince(t, firstRelease)
	return release(t, commits[len(commits)-1])
}

func release(t *testing.T, commit string) program {
	t.Helper()
	path := testserver.Released(t, selectedSince(t, commit)[0])
	return program{name: commit, path: path, source: filepath.Join(filepath.Dir(path), "src")}
}

func (p program) olderThan(t *testing.T, commit string) bool {
	t.Helper()
	return !slices.Contains(selectedSince(t, commit), p.name)
}

func releases(t *testing.T) []program {
	t.Helper()
	return releasesSince(t, firstRelease)
}

// releasesSince returns the release of commit and the later ones, or in the gate only the last.
func releasesSince(t *testing.T, commit string) (all []program) {
	t.Helper()
	if testserver.InGate(t) {
		return []program{lastRelease(t)}
	}
	for _, selected := range selectedSince(t, commit) {
		all = append(all, release(t, selected))
	}
	return all
}

// selectedSince returns commit and the later commits that released.txt selects, oldest first.
// .ci/released builds the same ones. The test fails if commit is not selected.
func selectedSince(t *testing.T, commit string) (selected []string) {
	t.Helper()
	all := testserver.Releases(t)
	for i, r := range all {
		if r.Reason != "" || i == len(all)-1 || os.Getenv("PAWL_RELEASES") == "all" {
			selected = append(selected, r.Commit)
		}
	}
	i := slices.Index(selected, commit)
	if i < 0 {
		t.Fatalf("this test needs the release %s: give it a reason in released.txt", commit)
	}
	return selected[i:]
}
