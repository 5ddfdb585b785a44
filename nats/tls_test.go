package nats_test

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/storeurl"
)

func TestSettingsOfTLS(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	server := func(setting string) string {
		return configured(t, fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, timeout: 60, %s }", certs.ServerCert, certs.ServerKey, certs.CA, setting))
	}
	open := func(url string) driver.Backend {
		b, err := storeurl.Open(url, nats.Opener())
		must(t, err)
		t.Cleanup(func() { b.Close() })
		return b
	}
	strict, trust := server("verify: true"), "?ca="+certs.CA
	storetest.Refused(t, open("tls://"+configured(t, "debug: false")), driver.ErrUnsupported, "enable TLS on the server")
	storetest.Refused(t, open("nats://"+strict), fs.ErrPermission, "ca=FILE")
	storetest.Refused(t, open("nats://"+strict+trust), fs.ErrPermission, "cert=FILE")
	tlsFirst := "tls://" + server(`handshake_first: "3s"`) + trust // longer than a dial waits for the server's INFO
	hangsUp, err := storeurl.Parse(tlsFirst, nats.Opener())
	must(t, err)
	var dials atomic.Int32
	hangsUp.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if dials.Add(1)%2 == 1 { // the server's timeout for TLS comes before the client's
			client, server := net.Pipe()
			return client, server.Close()
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	impatient, err := hangsUp.Open()
	must(t, err)
	defer impatient.Close()
	_, err = impatient.Inspect(t.Context(), "k", driver.Query{AllowStale: true})
	must(t, err)
	for _, url := range []string{
		"nats://" + strict + trust + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey,
		tlsFirst,
	} {
		client, err := pawl.New(open(url), nil)
		must(t, err)
		_, err = client.Mutex("k").Acquire(t.Context())
		must(t, err)
		must(t, client.Close())
	}
}
