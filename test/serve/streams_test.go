package serve

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// BenchmarkStreams runs pawl serve on Redis with 100,000 locks and 1,000 event streams. A tenth of the
// viewers never read. Meanwhile 50 clients renew locks with a TTL of 10 s. Each iteration delivers a
// new list to every viewer that reads, so run it with -benchtime 10x.
func BenchmarkStreams(b *testing.B) {
	const locks, streams, clients, limit = 100_000, 1000, 50, 256e6
	r := testserver.StartRedis(b, testserver.RedisOptions{})
	store, identity := backend(b, r), driver.NewIdentity("worker@web-17.example.com:4711")
	var all sync.WaitGroup
	for part := range 50 {
		all.Go(func() {
			for i := part; i < locks; i += 50 {
				if _, err := store.Acquire(b.Context(), driver.Claim{Key: fmt.Sprint("order/", i), ID: identity.Next(), Weight: 1, Capacity: 1, TTL: time.Hour}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	address, pid := startProgram(b, "redis://"+r.Addr)
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}, Timeout: 10 * time.Second / 3}
	post := func(path, body string) (handle string) {
		answer, err := client.Post(address+path, "application/json", strings.NewReader(body))
		if err != nil {
			b.Error(err)
			return ""
		}
		defer answer.Body.Close()
		var o struct{ Handle, Error string }
		if err := json.NewDecoder(answer.Body).Decode(&o); err != nil || answer.StatusCode != 200 {
			b.Error(path, answer.Status, o.Error, err)
		}
		return o.Handle
	}
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	slowest := make([]time.Duration, clients)
	for i := range clients {
		own := `{"handle":"` + post("/v1/acquire", fmt.Sprintf(`{"key":"job/%d","ttl_ms":10000}`, i)) + `"}`
		all.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				sent := time.Now()
				post("/v1/renew", own)
				slowest[i] = max(slowest[i], time.Since(sent))
			}
		})
	}
	all.Go(func() { // keep changing the locks, so that each scan finds a different list
		for i := 0; ctx.Err() == nil; i++ {
			if _, err := store.Acquire(b.Context(), driver.Claim{Key: fmt.Sprint("brief/", i), ID: identity.Next(), Weight: 1, Capacity: 1, TTL: 2 * time.Second}); err != nil {
				b.Error(err)
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	var lists [streams]atomic.Int64
	for i := range streams {
		all.Go(func() {
			get, _ := http.NewRequestWithContext(ctx, "GET", address+"/v1/events", nil)
			stream, err := http.DefaultClient.Do(get)
			if err != nil || stream.StatusCode != 200 {
				b.Error(stream, err)
				return
			}
			defer stream.Body.Close()
			if i%10 == 0 {
				lists[i].Store(math.MaxInt64)
				<-ctx.Done()
				return
			}
			for lines := bufio.NewReaderSize(stream.Body, 64<<10); ; {
				line, err := lines.ReadSlice('\n')
				switch {
				case ctx.Err() != nil:
					return
				case err != nil && err != bufio.ErrBufferFull:
					b.Error("a stream has ended: ", err)
					return
				case string(line) == "event: locks\n":
					lists[i].Add(1)
				}
			}
		})
	}
	for round := int64(1); b.Loop(); round++ {
		for i := range lists {
			for lists[i].Load() < round && !b.Failed() {
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	stop()
	all.Wait()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		b.Skip("the peak of memory is known only on Linux: ", err)
	}
	kB, _ := strconv.ParseFloat(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]), 64)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(kB*1024/1e6, "peak-MB")
	b.ReportMetric(float64(slices.Max(slowest).Milliseconds()), "slowest-renewal-ms")
	if kB*1024 > limit {
		b.Errorf("the server took %.0f kB, want at most 256 MB", kB)
	}
}

// startProgram builds the CLI, and runs pawl serve on store.
func startProgram(b *testing.B, store string) (address string, pid int) {
	program := filepath.Join(b.TempDir(), "pawl")
	if out, err := exec.Command("go", "build", "-C", "../../cmd/pawl", "-o", program).CombinedOutput(); err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	server := exec.CommandContext(b.Context(), program, "serve", "--listen", "127.0.0.1:0")
	server.Env = []string{"PAWL_URL=" + store}
	said, _ := server.StderrPipe()
	if err := server.Start(); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = server.Wait() })
	for lines := bufio.NewScanner(said); address == "" && lines.Scan(); {
		address = regexp.MustCompile(`http://\S+`).FindString(lines.Text())
	}
	go io.Copy(os.Stderr, said)
	return address, server.Process.Pid
}
