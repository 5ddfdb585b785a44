package bench_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/kubernetes"
	"github.com/pawlock/pawl/s3"
)

const namespace = "bench"

func startKubernetes(t testing.TB) []string {
	k := testserver.StartKubernetes(t)
	k.Do("POST", "/api/v1/namespaces", fmt.Sprintf(`{"metadata":{"name":%q}}`, namespace))
	return []string{k.Addr}
}

// asAdmin logs in at the API server.
type asAdmin struct{ http.RoundTripper }

func (a asAdmin) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+testserver.KubernetesAdmin)
	return a.RoundTripper.RoundTrip(r)
}

// kubernetesClient does not check the certificate, because a maker knows only the address of its server.
func kubernetesClient(t testing.TB) *http.Client {
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: asAdmin{transport}}
}

func newPawlOnKubernetes(t testing.TB, addrs []string) *peer {
	b, err := kubernetes.New(kubernetesClient(t), "https://"+addrs[0], namespace)
	if err != nil {
		t.Fatal(err)
	}
	return newPawlOn(t, b)
}

// newLease creates and deletes a Lease. It does not wait.
func newLease(t testing.TB, addrs []string) *peer {
	client, leases := kubernetesClient(t), "https://"+addrs[0]+"/apis/coordination.k8s.io/v1/namespaces/"+namespace+"/leases"
	return &peer{name: "a Lease", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		name := fmt.Sprintf("hand-%x", key)
		lease := fmt.Sprintf(`{"metadata":{"name":%q},"spec":{"holderIdentity":"hand","leaseDurationSeconds":%.0f}}`, name, ttl.Seconds())
		return func(ctx context.Context) error { return send(ctx, client, "DELETE", leases+"/"+name, "", nil) }, 0,
			send(ctx, client, "POST", leases, lease, http.Header{"Content-Type": {"application/json"}})
	}}
}

// startS3 makes the bucket public, so neither lock signs its requests.
func startS3(t testing.TB) []string {
	m := testserver.StartMinIO(t)
	m.Run("anonymous", "set", "public", "minio/"+testserver.MinIOBucket)
	return []string{m.Addr}
}

func bucketURL(addrs []string) string { return "http://" + addrs[0] + "/" + testserver.MinIOBucket }

func newPawlOnS3(t testing.TB, addrs []string) *peer {
	b, err := s3.New(httpClient(t), bucketURL(addrs), nil)
	if err != nil {
		t.Fatal(err)
	}
	return newPawlOn(t, b)
}

// newObject creates an object if there is none, and deletes it. It does not wait, and has no TTL.
func newObject(t testing.TB, addrs []string) *peer {
	client := httpClient(t)
	return &peer{name: "an object", lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		url := fmt.Sprintf("%s/hand/%x", bucketURL(addrs), key)
		return func(ctx context.Context) error { return send(ctx, client, "DELETE", url, "", nil) }, 0,
			send(ctx, client, "PUT", url, "held", http.Header{"If-None-Match": {"*"}})
	}}
}

// send makes a request whose answer only has to be a success.
func send(ctx context.Context, client *http.Client, method, url, body string, header http.Header) error {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	maps.Copy(req.Header, header)
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s %s: %s: %s", method, url, resp.Status, answer)
	}
	return err
}
