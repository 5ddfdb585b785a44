package rueidis_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/rueidis"
	"github.com/pawlock/pawl/storeurl"
)

// Only a firewall could drop keepalive probes, so this test reads the socket's options.
func TestTheKernelProbesTheConnectionToASentinel(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
	b, err := storeurl.Open(s.URL(), adapter.Opener())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	polltest.UntilNil(t, "a response", func() error {
		_, err := b.Inspect(t.Context(), "k", driver.Query{AllowStale: true})
		return err
	})
	want := keepAlive{idle: 1, interval: 1, count: 9}
	if got := keepAlivesTo(t, s.Addrs()[0]); !slices.Contains(got, want) {
		t.Errorf("got %+v, want a connection with %+v", got, want)
	}
}

type keepAlive struct{ idle, interval, count int }

// keepAlivesTo returns the settings of this process's connections to addr.
func keepAlivesTo(t *testing.T, addr string) (all []keepAlive) {
	files, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		fd, _ := strconv.Atoi(file.Name())
		option := func(name int) int {
			value, _ := syscall.GetsockoptInt(fd, syscall.IPPROTO_TCP, name) // 0 if it was closed meanwhile
			return value
		}
		peer, _ := syscall.Getpeername(fd) // nil for other files
		if ip, ok := peer.(*syscall.SockaddrInet4); ok && fmt.Sprint("127.0.0.1:", ip.Port) == addr {
			all = append(all, keepAlive{option(syscall.TCP_KEEPIDLE), option(syscall.TCP_KEEPINTVL), option(syscall.TCP_KEEPCNT)})
		}
	}
	return all
}
