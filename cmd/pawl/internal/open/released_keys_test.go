package open_test

import (
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/database"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// BenchmarkReleasedKeys locks and unlocks each key once, from 16 goroutines. It reports the bytes
// that a key leaves, as the server counts them, and how long a list takes afterwards. The bytes are:
//
//   - PostgreSQL: the table and its indexes, right after the run.
//   - MariaDB: both tables and their indexes.
//   - SQLite: the pages of the file.
//   - NATS: the messages of the stream, as max_bytes counts them. Its files are larger.
//   - ZooKeeper: the path and data of a node, without the server's own objects.
//   - etcd: the used part of the database, before a compaction. No key is left.
//   - Kubernetes: the Lease as JSON.
//   - S3: the content of the object.
//
// Run it with:
//
//	go test ./cmd/pawl/internal/open -run '^$' -bench ReleasedKeys -benchtime 3000x
func BenchmarkReleasedKeys(b *testing.B) {
	for _, store := range []string{"postgres", "mariadb", "sqlite", "nats", "zookeeper", "etcd", "kubernetes", "s3"} {
		b.Run(store, func(b *testing.B) {
			url, size := measuredStore(b, store)
			backend := sure(sure(open.Parse(url)).Open())
			defer backend.Close()
			client := sure(pawl.New(backend, nil))
			defer client.Close()
			cycle := func() {
				lease, err := client.Mutex("order/" + rand.Text()).Acquire(b.Context())
				if err == nil {
					err = lease.Release(b.Context())
				}
				if err != nil {
					b.Error(err)
				}
			}
			cycle()
			before, places := size(), make(chan struct{}, 16)
			var all sync.WaitGroup
			for b.Loop() {
				places <- struct{}{}
				all.Go(func() { cycle(); <-places })
			}
			all.Wait()
			b.ReportMetric(float64(size()-before)/float64(b.N), "B/key")
			began := time.Now()
			for h, err := range backend.List(b.Context(), "") {
				b.Fatalf("got %v, %v, want no holder", h, err)
			}
			b.ReportMetric(time.Since(began).Seconds(), "s/list")
		})
	}
}

// measuredStore starts a server. It returns the URL, and a function that reports the store's size in
// bytes.
func measuredStore(b *testing.B, store string) (url string, size func() int64) {
	switch store {
	case "postgres":
		return measuredDatabase(b, "postgres://postgres@"+testserver.StartPostgres(b).Addr+"/postgres", "SELECT 1", "SELECT pg_total_relation_size('pawl_lock')")
	case "mariadb":
		return measuredDatabase(b, "mysql://root@"+testserver.StartMariaDB(b).Addr+"/test", "ANALYZE TABLE pawl_lock",
			"SELECT sum(data_length + index_length) FROM information_schema.tables WHERE table_schema = 'test'")
	case "sqlite":
		return measuredDatabase(b, "sqlite://"+testserver.SQLiteFile(b), "SELECT 1", "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size")
	case "nats":
		url = "nats://" + testserver.StartNATS(b, 1)[0].Addr
		return url, func() int64 {
			conn := sure(nats.Connect(url, nats.Timeout(time.Minute)))
			defer conn.Close()
			return int64(sure(sure(jetstream.New(conn)).Stream(b.Context(), "KV_pawl")).CachedInfo().State.Bytes)
		}
	case "zookeeper": // the test server starts deleting unused nodes immediately, so there is less than one per key
		addr := testserver.StartZooKeeper(b, 1)[0].Addr
		return "zk://" + addr, func() int64 {
			conn := sure(net.Dial("tcp", addr))
			defer conn.Close()
			sure(io.WriteString(conn, "mntr"))
			text := string(sure(io.ReadAll(conn)))
			size, nodes := numberAfter(text, "zk_approximate_data_size"), numberAfter(text, "zk_znode_count")
			b.ReportMetric(float64(size/nodes), "B/node")
			b.ReportMetric(float64(nodes), "nodes")
			return size
		}
	case "etcd":
		addr := testserver.StartEtcd(b, testserver.EtcdOptions{Current: true, Members: 1})[0].Addr
		return "etcd://" + addr, func() int64 {
			client := sure(clientv3.NewFromURL(addr))
			defer client.Close()
			b.ReportMetric(float64(sure(client.Get(b.Context(), "order", clientv3.WithPrefix(), clientv3.WithCountOnly())).Count), "keys-left")
			return sure(client.Status(b.Context(), addr)).DbSizeInUse
		}
	case "kubernetes":
		k := testserver.SharedKubernetes(b)
		return k.StoreURL(), func() int64 {
			return int64(len(k.Do("GET", "/apis/coordination.k8s.io/v1/leases?labelSelector=pawl/made", "")))
		}
	}
	m := testserver.StartMinIO(b)
	return m.URL(testserver.MinIOBucket), func() int64 { return numberAfter(m.Run("du", "--json", "minio/"+testserver.MinIOBucket), `"size":`) }
}

func measuredDatabase(b *testing.B, url, refresh, query string) (string, func() int64) {
	db, dialect, err := database.Dial(sure(open.Parse(url)))
	b.Cleanup(func() { db.Close() })
	if err := sqlstore.Migrate(b.Context(), sure(db, err), dialect); err != nil {
		b.Fatal(err)
	}
	return url, func() (size int64) {
		sure(db.Exec(refresh))
		if err := db.QueryRow(query).Scan(&size); err != nil {
			b.Fatal(err)
		}
		return size
	}
}

func numberAfter(text, name string) (n int64) {
	_, rest, _ := strings.Cut(text, name)
	sure(fmt.Sscanf(rest, "%d", &n))
	return n
}

func sure[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
