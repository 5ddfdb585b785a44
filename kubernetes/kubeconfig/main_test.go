package kubeconfig_test

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/kubernetes"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/storeurl"
)

// TestMain hides this machine's Kubernetes configuration, so that no test can reach a real cluster.
func TestMain(m *testing.M) {
	os.Setenv("KUBECONFIG", os.DevNull)
	os.Unsetenv("KUBERNETES_SERVICE_HOST")
	os.Exit(testserver.Run(m))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t testing.TB, url string) driver.Backend {
	t.Helper()
	b, err := storeurl.Open(url, kubeconfig.Opener())
	must(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

func over(t testing.TB, h *http.Client, k *testserver.Kubernetes, namespace string) driver.Backend {
	t.Helper()
	b, err := kubernetes.New(h, k.URL, namespace)
	must(t, err)
	t.Cleanup(func() { b.Close() })
	return b
}

func admin(t testing.TB, k *testserver.Kubernetes, namespace string) driver.Backend {
	return over(t, k.Client(testserver.KubernetesAdmin), k, namespace)
}

func client(t testing.TB, b driver.Backend, o *pawl.Options) *pawl.Client {
	t.Helper()
	c, err := pawl.New(b, o)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func mutex(key string) driver.Claim {
	return driver.Claim{Key: key, ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
}

func acquire(t testing.TB, b driver.Backend, c driver.Claim) driver.Claim {
	t.Helper()
	var err error
	c.Grant, err = b.Acquire(t.Context(), c)
	must(t, err)
	return c
}

func leasePath(namespace, name string) string {
	return strings.TrimSuffix("/apis/coordination.k8s.io/v1/namespaces/"+namespace+"/leases/"+name, "/")
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }
