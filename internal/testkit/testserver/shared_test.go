package testserver_test

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestMain(m *testing.M) { os.Exit(testserver.Run(m)) }

func TestASharedServerOutlivesItsFirstTest(t *testing.T) {
	testserver.Require(t, "redis", testserver.Program())
	key := testserver.Unique()
	t.Run("first", func(t *testing.T) { testserver.SharedRedis(t).Do("SET", key, "v") })
	t.Run("second", func(t *testing.T) {
		if got := testserver.SharedRedis(t).Do("GET", key); got != "v" {
			t.Errorf("got %v, want what the first test has written", got)
		}
	})
}

// failing is a testing.TB that records its failure message.
type failing struct {
	testing.TB
	why string
}

func (f *failing) Fatalf(format string, args ...any) {
	f.why = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func failureOf(t *testing.T, test func(testing.TB)) string {
	f, done := &failing{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		test(f)
	}()
	<-done
	return f.why
}

func TestASharedServerCannotBeKilled(t *testing.T) {
	s := testserver.SharedRedis(t)
	if why := failureOf(t, func(t testing.TB) { testserver.SharedRedis(t).Kill() }); !strings.Contains(why, "start a server of your own") {
		t.Errorf("got %q, want a refusal", why)
	}
	s.Do("PING")
}

func TestAStartThatFailsIsTriedAgain(t *testing.T) {
	name := testserver.Unique()
	if why := failureOf(t, func(t testing.TB) {
		testserver.Shared(t, name, func(t testing.TB) int { t.Fatal("no luck"); return 0 })
	}); why != "no luck" {
		t.Errorf("got %q, want the failure of the start", why)
	}
	for _, value := range []int{1, 2} {
		if got := testserver.Shared(t, name, func(testing.TB) int { return value }); got != 1 {
			t.Errorf("got %d, want 1 from the first start that worked", got)
		}
	}
}
