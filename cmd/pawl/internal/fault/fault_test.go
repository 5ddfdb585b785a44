package fault

import (
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/pawlock/pawl/driver"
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
			if got := Cannot(test.err); got != test.want {
				t.Errorf("got cannot %s, want cannot %s", got, test.want)
			}
		})
	}
}
