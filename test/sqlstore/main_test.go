package sqlstore_test

import (
	"flag"
	"log"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/pawlock/pawl/internal/testserver"
)

func TestMain(m *testing.M) {
	if source := os.Getenv(childEnv); source != "" {
		log.Fatal(lockUntilKilled(source))
	}
	// Most tests wait most of the time. The command line has the last word.
	if err := flag.Set("test.parallel", strconv.Itoa(min(2*runtime.GOMAXPROCS(0), 6))); err != nil {
		log.Fatal(err)
	}
	m.Run()
	for _, s := range []*sharedServer{sharedPostgres, sharedMariaDB, sharedMySQL} {
		for _, f := range slices.Backward(s.cleanups) {
			f()
		}
	}
}

// Tests that neither kill nor reconfigure a server share one. Each has a database of its own.
var (
	sharedPostgres = &sharedServer{start: testserver.StartPostgres}
	sharedMariaDB  = &sharedServer{start: func(t testing.TB) *testserver.Database { return testserver.StartMariaDB(t, "--max-connections=500") }}
	sharedMySQL    = &sharedServer{start: func(t testing.TB) *testserver.Database { return testserver.StartMySQL(t, "--max-connections=500") }}
)

// A sharedServer starts with the first test that needs it, and ends after the last.
type sharedServer struct {
	start    func(testing.TB) *testserver.Database
	mu       sync.Mutex
	server   *testserver.Database
	cleanups []func()
}

func (s *sharedServer) get(t *testing.T) *testserver.Database {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		s.server = s.start(outliving{t, s})
	}
	return s.server
}

// outliving is a test whose cleanups run when all tests have ended.
type outliving struct {
	testing.TB
	of *sharedServer
}

func (o outliving) Cleanup(f func())              { o.of.cleanups = append(o.of.cleanups, f) }
func (outliving) Logf(format string, args ...any) { log.Printf(format, args...) }
