package storetest

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A Dial is the Dial of a store URL.
type Dial = func(ctx context.Context, network, address string) (net.Conn, error)

// NewCA checks that each new connection of a backend uses the current CA file. The caller passes
// pointers to the fields of a working URL, and its Open. NewCA changes only a copy of the file.
func NewCA(t *testing.T, ca *string, dial *Dial, open func() (driver.Backend, error)) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	read := func(name string) string {
		text, err := os.ReadFile(name)
		must(err)
		return string(text)
	}
	right, other := read(*ca), read(testserver.NewCertificates(t).CA)
	var conns connections
	*ca, *dial = filepath.Join(t.TempDir(), "ca.pem"), conns.dial
	must(os.WriteFile(*ca, []byte(other), 0o600))
	b, err := open()
	must(err)
	defer b.Close()
	for _, step := range []struct{ what, file, want string }{
		{"an unknown authority is rejected", other, "unknown authority"},
		{"an added authority is trusted", other + right, "<nil>"},
		{"a half-written bundle is ignored", other + right[:len(right)/2], "<nil>"},
		{"a removed authority is rejected", other, "unknown authority"},
		{"the client recovers", right, "<nil>"},
	} {
		must(os.WriteFile(*ca, []byte(step.file), 0o600))
		conns.closeAll()
		polltest.UntilNil(t, step.what, func() error {
			if got := fmt.Sprint(attemptOnce(t, b)); !strings.Contains(got, step.want) {
				return fmt.Errorf("got %s, want %s", got, step.want)
			}
			return nil
		})
	}
}

// connections remembers what a client has dialed.
type connections struct{ open sync.Map }

func (c *connections) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		c.open.Store(conn, nil)
	}
	return conn, err
}

func (c *connections) closeAll() {
	for conn := range c.open.Range {
		conn.(net.Conn).Close()
	}
}
