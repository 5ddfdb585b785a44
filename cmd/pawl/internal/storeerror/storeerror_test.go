package storeerror

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/sqlcheck"
)

func TestOnlyAStoreThatDoesNotRespondIsUnreachable(t *testing.T) {
	for _, test := range []struct {
		name string
		err  error
		want string
	}{
		{"closed connection", io.EOF, "reach"},
		{"request that was never sent", fmt.Errorf("%w: %w", driver.ErrRefused, io.EOF), "reach"},
		{"rejected request", driver.ErrRefused, "use"},
		{"wrong password", fs.ErrPermission, "use"},
		{"wrong setting", driver.ErrUnsupported, "use"},
	} {
		t.Run(test.name, func(t *testing.T) {
			if got := FailureVerb(test.err); got != test.want {
				t.Errorf("got cannot %s, want cannot %s", got, test.want)
			}
		})
	}
}

func TestAdviceAboutACertificateSurvivesAnotherHostThatIsDown(t *testing.T) {
	down := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	err := &sqlcheck.HostNameError{Parameter: "sslrootcert", Err: errors.Join(errors.New("another name"), down)}
	if got := Reason(err); !strings.Contains(got, "add sslrootcert=FILE") {
		t.Errorf("got %q, want the advice", got)
	}
}
