package pgnotify

import (
	"crypto/tls"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/storeurl"
)

func TestANewConnectionUsesTheCurrentCA(t *testing.T) {
	t.Parallel()
	server, certs := testserver.StartPostgres(t), testserver.NewCertificates(t)
	if _, err := openNamed(t, "", nil, zone{"127.0.0.1": server.Addr}).Exec(sqlstore.Migration(sqlstore.PostgreSQL)); err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(certs.ServerCert, certs.ServerKey)
	if err != nil {
		t.Fatal(err)
	}
	front := func() string { return behindTLS(t, []tls.Certificate{pair}, server.Addr) }
	for _, hosts := range []string{front(), front() + "," + front()} {
		u, err := storeurl.Parse("postgres://postgres@"+hosts+"/postgres?sslnegotiation=direct&ca="+certs.CA, Opener())
		if err != nil {
			t.Fatal(err)
		}
		storetest.NewCA(t, &u.TLS.CA, &u.Dial, u.Open)
	}
}
