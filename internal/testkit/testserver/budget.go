package testserver

import (
	"flag"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/flock"
)

// testsPerProcessor is how many parallel tests of a package run concurrently for each CPU. Most tests
// mostly wait, and CPU-heavy work takes a slot from a pool first.
const testsPerProcessor = 2

// filesPerTest is how many open files a parallel test may need, mostly for connections to its servers.
const filesPerTest = 256

// processors is read once, because package synctest lowers GOMAXPROCS for some tests.
var processors = runtime.GOMAXPROCS(0)

// Run runs the tests of a package with a parallelism that suits the machine, and then stops the
// servers that they shared. A -parallel flag on the command line takes precedence.
//
//	func TestMain(m *testing.M) { os.Exit(testserver.Run(m)) }
func Run(m *testing.M) int {
	flag.Parse()
	given := false
	flag.Visit(func(f *flag.Flag) { given = given || f.Name == "test.parallel" })
	if !given {
		if err := flag.Set("test.parallel", strconv.Itoa(parallelTests(processors, openFileLimit()))); err != nil {
			panic(err)
		}
	}
	isolateAWS()
	shared.open()
	code := m.Run()
	shared.close(code != 0)
	return code
}

// parallelTests returns how many tests of a package may run at once.
func parallelTests(processors, openFiles int) int {
	return max(1, min(testsPerProcessor*processors, openFiles/filesPerTest))
}

// RequireOpenFiles skips a test that needs more than filesPerTest open files, unless the process may open n.
func RequireOpenFiles(t testing.TB, n int) {
	t.Helper()
	if limit := openFileLimit(); limit < n {
		Miss(t, "open-files", fmt.Sprintf("the limit is %d: raise it with ulimit -n %d", limit, n))
	}
}

// A pool is a semaphore with one slot for each CPU. All test processes of a checkout share it.
type pool string

// There are two pools, because a CPU-heavy test may also start a server.
const (
	starting  pool = "starting"  // held by a server until it is up
	computing pool = "computing" // held by a test that needs a Processor, until it ends
)

// slotWait is how long a test waits for a slot before it continues without one. That avoids a
// deadlock: a slot's holder may have parallel subtests, which wait for the very tests that want its
// slot.
const slotWait = 2 * time.Minute

// take waits for a slot, and returns the function that frees it. A slot is a locked file, so the
// kernel frees it if the process dies.
func (p pool) take(t testing.TB) (free func()) {
	t.Helper()
	dir := filepath.Join(os.TempDir(), fmt.Sprintf("pawl-budget-%d-%08x", os.Getuid(), crc32.ChecksumIEEE([]byte(checkout()))))
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for end := time.Now().Add(slotWait); time.Now().Before(end); time.Sleep(25 * time.Millisecond) {
		if free := p.try(t, dir); free != nil {
			return free
		}
	}
	t.Logf("no slot for %s was free for %v: the test goes on without one", p, slotWait)
	return func() {}
}

// try is take without the wait. It returns nil if all slots are taken.
func (p pool) try(t testing.TB, dir string) (free func()) {
	t.Helper()
	for i := range processors {
		f, err := os.OpenFile(filepath.Join(dir, fmt.Sprint(p, i)), os.O_CREATE|os.O_RDWR, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		locked, err := flock.Try(f, true)
		if locked {
			return func() {
				flock.Unlock(f) // closing is not enough: a child between fork and exec has the file open too
				f.Close()
			}
		}
		f.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
	return nil
}
