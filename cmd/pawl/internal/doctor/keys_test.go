package doctor_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serveKubernetes returns the URL of a store on an API server that only lists Leases: one, and more on later pages.
func serveKubernetes(t *testing.T, more int) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/leases") {
			fmt.Fprintf(w, `{"kind":"LeaseList","metadata":{"continue":"x","remainingItemCount":%d},"items":[{}]}`, more)
			return
		}
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"kind":"Status","reason":"NotFound","details":{"kind":"leases"}}`)
	}))
	t.Cleanup(server.Close)
	config := filepath.Join(t.TempDir(), "kubeconfig")
	noError(t, os.WriteFile(config, fmt.Appendf(nil, `{"current-context":"c","contexts":[{"name":"c","context":{"cluster":"c"}}],
"clusters":[{"name":"c","cluster":{"server":%q}}]}`, server.URL), 0o600))
	return "kubernetes://locks?kubeconfig=" + config
}

func TestManyKeysOnKubernetes(t *testing.T) {
	t.Parallel()
	for more, want := range map[int]doctor.Status{4998: doctor.Pass, 4999: doctor.Warn} {
		expect(t, examine(t, serveKubernetes(t, more)), "KUBERNETES-KEYS", want)
	}
}

func TestManyKeysOnS3(t *testing.T) {
	t.Parallel()
	url := serveS3(t, func(w http.ResponseWriter, r *http.Request, bucket *s3test.Server) {
		q := r.URL.Query()
		if !strings.HasSuffix(q.Get("prefix"), "/") {
			bucket.ServeHTTP(w, r)
			return
		}
		fmt.Fprintf(w, "<ListBucketResult>%s<IsTruncated>true</IsTruncated><NextContinuationToken>%sx</NextContinuationToken></ListBucketResult>",
			strings.Repeat("<Contents><Key>"+q.Get("prefix")+"k</Key></Contents>", 1000), q.Get("continuation-token"))
	})
	expect(t, examine(t, url), "S3-KEYS", doctor.Warn)
}

func TestManyKeysOnNATS(t *testing.T) {
	t.Parallel()
	url := "nats://" + testserver.StartNATS(t, 1)[0].Addr
	expect(t, soon(t, url, "PROBE", doctor.Pass, probing), "NATS-KEYS", doctor.Pass)
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	noError(t, err)
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(time.Minute))
	noError(t, err)
	stream, err := js.Stream(t.Context(), "KV_pawl")
	noError(t, err)
	info := stream.CachedInfo()
	info.Config.MaxBytes = int64(info.State.Bytes) * 3 / 2
	_, err = js.UpdateStream(t.Context(), info.Config)
	noError(t, err)
	expect(t, examine(t, url), "NATS-KEYS", doctor.Warn)
}

func TestManyKeysOnZooKeeper(t *testing.T) {
	t.Parallel()
	addr, root := testserver.SharedZooKeeper(t).Addr, "/"+testserver.Unique()
	conn, _, err := zk.Connect([]string{addr}, time.Minute, zk.WithLogInfo(false))
	noError(t, err)
	defer conn.Close()
	_, err = conn.Create(root, nil, 0, zk.WorldACL(zk.PermAll))
	noError(t, err)
	for i := range 4 {
		var ops []any
		for j := range 5000 {
			ops = append(ops, &zk.CreateRequest{Path: fmt.Sprint(root, "/", i, "-", j), Acl: zk.WorldACL(zk.PermAll)})
		}
		_, err := conn.Multi(ops...)
		noError(t, err)
	}
	soon(t, "zk://"+addr+root, "ZOOKEEPER-KEYS", doctor.Warn)
}
