package compat_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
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
	all := releases(t)
	return all[len(all)-1]
}

func release(t *testing.T, commit string) program {
	t.Helper()
	return releasesSince(t, commit)[0]
}

func (p program) olderThan(t *testing.T, commit string) bool {
	t.Helper()
	return len(releasesSince(t, p.name)) > len(releasesSince(t, commit))
}

// releasesSince returns the release of commit and the later ones. The test fails if released.txt
// does not select commit.
func releasesSince(t *testing.T, commit string) []program {
	t.Helper()
	all := releases(t)
	i := slices.IndexFunc(all, func(p program) bool { return p.name == commit })
	if i < 0 {
		t.Fatalf("this test needs the release %s: give it a reason in released.txt", commit)
	}
	return all[i:]
}

// releases returns the programs that released.txt selects, oldest first. .ci/released builds the same ones.
func releases(t *testing.T) (selected []program) {
	t.Helper()
	lines := regexp.MustCompile(`(?m)^\w.*`).FindAllString(read(t, "released.txt"), -1)
	for i, line := range lines {
		fields := strings.Fields(line)
		commit, hasReason := fields[0], len(fields) > 2
		if hasReason || i == len(lines)-1 || os.Getenv("PAWL_RELEASES") == "all" {
			path := testserver.Released(t, commit)
			selected = append(selected, program{name: commit, path: path, source: filepath.Join(filepath.Dir(path), "src")})
		}
	}
	return selected
}
