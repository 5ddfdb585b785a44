package storeurl_test

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestANewConnectionHasTheRenewedCertificate(t *testing.T) {
	old, renewed := testserver.NewCertificates(t), testserver.NewCertificates(t)
	config, err := storeurl.TLS{Cert: old.ClientCert, Key: old.ClientKey, Insecure: true}.Config()
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		from, to string
		trusted  *testserver.Certificates
	}{{renewed.ClientCert, old.ClientCert, old}, {renewed.ClientKey, old.ClientKey, renewed}} {
		if err := os.Rename(step.from, step.to); err != nil {
			t.Fatal(err)
		}
		server := httptest.NewUnstartedServer(http.NotFoundHandler())
		server.TLS = &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: step.trusted.Client().RootCAs}
		server.StartTLS()
		defer server.Close()
		answer, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: config}}).Get(server.URL)
		if err != nil {
			t.Fatalf("after %s was replaced: %v", step.to, err)
		}
		answer.Body.Close()
	}
}
