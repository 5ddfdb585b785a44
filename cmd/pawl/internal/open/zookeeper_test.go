package open_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestEnsembles(t *testing.T) {
	t.Parallel()
	server := testserver.SharedZooKeeper(t)
	for _, url := range []string{
		"zk://" + server.Addr,
		"zk://127.0.0.1:1," + testserver.StartZooKeeper(t, 1, testserver.EnsembleOfOne)[0].Addr + "/some/root", // one server may be down
		"zk://locker:p%40@" + server.Addr + "/guarded?session=20s&tick=100ms",
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	target, err := open.Parse("zks://" + server.Addr)
	if err != nil {
		t.Fatal(err)
	}
	if err := open.DiagnoseConnection(t.Context(), target, time.Minute); !errors.Is(err, driver.ErrUnsupported) {
		t.Errorf("a look at a server without TLS: got %v, want ErrUnsupported", err)
	}
	for _, root := range []string{"/guarded", "/guarded/new"} { // the user can neither read an existing node nor create one
		err = use(t, "zk://locker:MARKER@"+server.Addr+root)
		if !errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("a wrong password for %s: got %v, want ErrRefused, without the password", root, err)
		}
	}
	if err := use(t, "zk://"+server.Addr+"/root", func(target *storeurl.URL) { target.Password, target.HasPassword = "p", true }); err == nil {
		t.Error("a password without a user: got no error")
	}
}
