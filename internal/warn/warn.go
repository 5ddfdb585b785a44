// Package warn tells a program's operator that a setting is not in force, where an error would stop a
// program that works. docs/reference/go.md names the warning.
package warn

import (
	"log/slog"
	"sync/atomic"
)

// A Once is one warning of one client or backend. Its zero value is ready to use.
type Once struct{ logged atomic.Bool }

// Log writes the warning to [slog.Default], unless it has done so before. The message names the
// setting, the risk and the next step. Neither it nor the attributes may contain a secret.
func (o *Once) Log(message string, attributes ...any) {
	if !o.logged.Swap(true) {
		slog.Warn("pawl: "+message, attributes...)
	}
}
