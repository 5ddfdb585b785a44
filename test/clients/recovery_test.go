package clients

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9/logging"

	core "github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/rueidis"
	"github.com/pawlock/pawl/storeurl"
)

var fleetSize = flag.Int("fleet", 40, "BenchmarkRecoveryWithTLS: the number of clients")

// The schedule of a row, in seconds. The leaders' first renewal falls into the freeze, and a lease
// that is never renewed expires before the end. redis/fleet.mjs has the same load.
const (
	fleetFreezeAt = 3
	fleetThawAt   = fleetFreezeAt + 4
	fleetEndAt    = fleetThawAt + 10
	fleetTTL      = 15 * time.Second
	fleetRate     = 10 // locks per second of each client
)

// A fleetRunner runs clients on url, which names no TLS. It calls started when the load begins.
type fleetRunner func(b *testing.B, url string, certs *testserver.Certificates, started func()) fleetResult

type fleetResult struct {
	Served [fleetEndAt]int // callers that got their lock within a second, by the second of arrival
	Lost   int             // leaders' leases
}

// BenchmarkRecoveryWithTLS prints a Markdown table of how many clients recover from a frozen Redis
// master, with mutual TLS and P-256 certificates. Each client holds a leader's lease, and locks new
// keys with a wait limit of 3 s. Recovery lasts until 99 % are served again. Pass -benchtime=1x.
//
// It is separate from the CLI's BenchmarkRecovery, whose module has neither rueidis nor Node.
func BenchmarkRecoveryWithTLS(b *testing.B) {
	logging.Disable()
	fmt.Println("| store | library | clients | control: served | recovery in seconds | lost leases | completed handshakes |")
	fmt.Println("|---|---|---|---|---|---|---|")
	runners := map[string]fleetRunner{"go-redis": goFleet(goredis.Opener(), ""), "rueidis": goFleet(rueidis.Opener(), ""), "Node": nodeFleet}
	for _, library := range []string{"go-redis", "rueidis", "Node"} {
		for _, store := range []string{"Redis", "Sentinel", "Cluster"} {
			if store == "Cluster" && library == "rueidis" {
				continue // not supported
			}
			b.Run(store+"/"+library, func(b *testing.B) {
				fmt.Printf("| %s | %s | %d | %s |\n", store, library, *fleetSize, measureFleet(b, store, runners[library]))
			})
		}
	}
	b.Run("Cluster/go-redis-small-pool", func(b *testing.B) {
		fmt.Printf("| Cluster, pool_size=2 | go-redis | %d | %s |\n", *fleetSize, measureFleet(b, "Cluster", goFleet(goredis.Opener(), "&pool_size=2")))
	})
}

// measureFleet returns the measured cells of a row.
func measureFleet(b *testing.B, store string, run fleetRunner) string {
	certs := testserver.NewCertificates(b)
	url, master := startOneMaster(b, store, testserver.RedisOptions{TLS: certs})
	var freeze sync.WaitGroup
	defer freeze.Wait()
	result := run(b, url, certs, func() {
		master.Do("CONFIG", "RESETSTAT")
		freeze.Go(func() {
			time.Sleep(fleetFreezeAt * time.Second)
			master.Stop()
			time.Sleep((fleetThawAt - fleetFreezeAt) * time.Second)
			master.Continue()
		})
	})
	percent := func(second int) int { return 100 * result.Served[second] / (*fleetSize * fleetRate) }
	recovered := fleetEndAt
	for recovered > fleetThawAt && percent(recovered-1) >= 99 {
		recovered--
	}
	recovery := fmt.Sprint(recovered - fleetThawAt)
	if recovered == fleetEndAt {
		recovery = ">" + recovery
	}
	handshakes := regexp.MustCompile(`total_connections_received:(\d+)`).FindStringSubmatch(master.Do("INFO", "stats").(string))[1]
	control := percent(fleetFreezeAt - 2) // later callers can meet the freeze
	return fmt.Sprintf("%d %% | %s | %d | %s", control, recovery, result.Lost, handshakes)
}

func startOneMaster(b *testing.B, store string, o testserver.RedisOptions) (url string, master *testserver.Redis) {
	switch store {
	case "Sentinel":
		s := testserver.StartSentinel(b, testserver.SentinelOptions{Replicas: 1, Steady: true, Server: o})
		return "redis+sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name, s.Servers[0]
	case "Cluster":
		o.Args = []string{"--cluster-announce-ip", "127.0.0.1"} // a lone node does not know its address
		master = testserver.StartCluster(b, testserver.ClusterOptions{Masters: 1, Steady: true, Node: o}).Nodes[0]
		return "redis+cluster://" + master.Addr, master
	}
	master = testserver.StartRedis(b, o)
	return "redis://" + master.Addr, master
}

func goFleet(opener storeurl.Opener, moreParameters string) fleetRunner {
	return func(b *testing.B, url string, certs *testserver.Certificates, started func()) (result fleetResult) {
		url = fmt.Sprintf("rediss%s?ca=%s&cert=%s&key=%s", strings.TrimPrefix(url, "redis"), certs.CA, certs.ClientCert, certs.ClientKey) + moreParameters
		clients, leases := openLeaders(b, url, opener)
		started()
		var mu sync.Mutex
		var callers sync.WaitGroup
		began, perSecond := time.Now(), len(clients)*fleetRate
		for n := range fleetEndAt * perSecond {
			due := began.Add(time.Duration(n) * time.Second / time.Duration(perSecond))
			time.Sleep(time.Until(due))
			callers.Go(func() {
				lease, err := clients[n%len(clients)].Mutex(rand.Text()).Acquire(b.Context())
				if err != nil {
					return
				}
				defer lease.Release(b.Context())
				mu.Lock()
				defer mu.Unlock()
				if time.Since(due) <= time.Second {
					result.Served[n/perSecond]++
				}
			})
		}
		callers.Wait()
		result.Lost = len(slices.DeleteFunc(leases, (*core.Lease).Valid))
		var closing sync.WaitGroup // on a jammed server, each takes seconds
		for _, client := range clients {
			closing.Go(func() { client.Close() })
		}
		closing.Wait()
		return result
	}
}

func openLeaders(b *testing.B, url string, opener storeurl.Opener) (clients []*core.Client, leases []*core.Lease) {
	for range *fleetSize {
		backend, err := storeurl.Open(url, opener)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { backend.Close() })
		client, err := core.New(backend, &core.Options{TTL: fleetTTL, Wait: 3 * time.Second})
		if err != nil {
			b.Fatal(err)
		}
		lease, err := client.Mutex(rand.Text()).Acquire(b.Context())
		if err != nil {
			b.Fatal(err)
		}
		clients, leases = append(clients, client), append(leases, lease)
	}
	return clients, leases
}

func nodeFleet(b *testing.B, url string, certs *testserver.Certificates, started func()) (result fleetResult) {
	cmd := onLibrary(b, "ioredis", node(b, "--no-warnings", "redis/fleet.mjs", url, fmt.Sprint(*fleetSize), fmt.Sprint(fleetEndAt)))
	cmd.Env, cmd.Stderr = append(cmd.Env, "CA="+certs.CA, "CERT="+certs.ClientCert, "KEY="+certs.ClientKey), os.Stderr
	pipe, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { cmd.Wait() }) // b's context kills it
	out := bufio.NewReader(pipe)
	if _, err := out.ReadString('\n'); err != nil {
		b.Fatal(err)
	}
	started()
	if err := json.NewDecoder(out).Decode(&result); err != nil {
		b.Fatal(err)
	}
	return result
}
