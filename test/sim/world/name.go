package world

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
)

// short returns a deterministic form of a claim ID, for the trace and for seeding random choices. It
// omits the random part, and numbers a quorum's attempts from 1.
func (w *World) short(id string) string {
	p, ok := driver.ParseID(id)
	if !ok {
		return id
	}
	claim, attempt, _ := strings.Cut(handle.ShortTail(p), "~")
	n, _ := strconv.ParseUint(attempt, 10, 64) // ParseID has validated it
	if n == 0 {                                // not a quorum attempt, or a waiter between attempts
		return p.Label + "." + claim
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.first[p.Label] == 0 {
		w.first[p.Label] = n
	}
	return p.Label + "." + claim + "~" + strconv.FormatUint(n-w.first[p.Label]+1, 10)
}

// token formats a token without the time offset that all tokens share.
func (w *World) token(t uint64) string {
	if base := uint64(w.start.UnixMicro()); t >= base {
		t -= base
	}
	return fmt.Sprintf("#%d", t)
}
