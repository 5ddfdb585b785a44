package open_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// If only one side uses TLS, the URL is wrong. A client library can't distinguish that from a server
// that is down.
func TestALookTellsWhatIsWrongWithTheURL(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	plain := testserver.StartRedis(t, testserver.RedisOptions{})
	secure := testserver.StartRedis(t, testserver.RedisOptions{TLS: certs, AnyClient: true})
	etcd := testserver.SharedEtcd(t, false)
	secureEtcd := testserver.StartEtcd(t, testserver.EtcdOptions{TLS: certs})[0]
	look := func(url string, limit time.Duration) error {
		target, err := open.Parse(url)
		if err != nil {
			t.Fatalf("Parse(%q): %v", url, err)
		}
		return open.DiagnoseConnection(t.Context(), target, limit)
	}
	for url, want := range map[string]string{
		"redis://" + plain.Addr:                                         "",
		"redis://127.0.0.1:1":                                           "",
		"rediss://" + secure.Addr + "?ca=" + certs.CA:                   "",
		"redis://" + secure.Addr:                                        "write rediss:// in place of redis://, and add ?ca=FILE",
		"rediss://" + plain.Addr:                                        "write redis:// in place of rediss://",
		"rediss://" + secure.Addr:                                       "add ?ca=FILE",
		"rediss+sentinel://" + plain.Addr + "/m":                        "write redis+sentinel:// in place",
		"redis+cluster://127.0.0.1:1," + secure.Addr:                    "write rediss+cluster:// in place",
		"redlock+redis://" + secure.Addr + ",127.0.0.1:1," + plain.Addr: "write redlock+rediss:// in place",
		"etcd://" + etcd.Addr:                                           "",
		"etcd://" + secureEtcd.Addr:                                     "write etcds:// in place of etcd://",
		"etcds://" + etcd.Addr:                                          "write etcd:// in place of etcds://",
		"etcds://" + secureEtcd.Addr:                                    "add ?ca=FILE",
		"zks://" + plain.Addr:                                           "write zk:// in place of zks://",
		"zk://" + secure.Addr:                                           "write zks:// in place of zk://",
	} {
		limit := time.Minute
		if want == "" {
			limit = time.Second // finding nothing may take the whole limit
		}
		err := look(url, limit)
		if want == "" && err != nil || want != "" && (!errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", url, err, want)
		}
	}
	// This client stays. Those of the looks may leave at any time.
	if _, err := plain.Client().Do(t.Context(), "CONFIG", "SET", "maxclients", "1"); err != nil {
		t.Fatal(err)
	}
	if err := look("redis://"+plain.Addr, time.Minute); !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "maxclients") {
		t.Errorf("a server with as many clients as it takes: got %v, want an error that names maxclients", err)
	}
}
