package zkprobe

import (
	"bytes"
	"context"
	"net"
	"slices"
	"testing"
	"time"
)

// A scripted connection returns prepared responses.
type scripted struct {
	net.Conn
	answers *bytes.Reader
}

func (s scripted) Read(p []byte) (int, error) { return s.answers.Read(p) }
func (scripted) Write(p []byte) (int, error)  { return len(p), nil }
func (scripted) Close() error                 { return nil }
func (scripted) SetDeadline(time.Time) error  { return nil }

// answering returns a server that gives each connection the next of the answers.
func answering(answers ...[]byte) Server {
	n := -1
	return func(context.Context) (net.Conn, error) {
		n++
		return scripted{answers: bytes.NewReader(answers[n])}, nil
	}
}

func TestALeaderThatIsCutOffIsNoOtherEnsemble(t *testing.T) {
	known, unknown, reply := []byte{3: 36, 11: 1, 39: 0}, []byte{3: 36, 39: 0}, []byte{3: 16, 19: 0}
	whole := slices.Concat(known, reply, reply)
	for name, row := range map[string]struct {
		other Server
		two   bool
	}{
		"it has no majority": {answering(unknown, nil, unknown), false},
		"it has caught up":   {answering(unknown, whole, known), false},
		"it is a stranger":   {answering(unknown, whole, unknown), true},
	} {
		if same, err := answering(whole).SameEnsemble(t.Context(), row.other, ""); (!same && err == nil) != row.two {
			t.Errorf("%s: got %v, %v, want two ensembles: %v", name, same, err, row.two)
		}
	}
}

// SameEnsemble reports different ensembles only after a complete handshake with each server, and two
// replies from the first.
func FuzzSameEnsemble(f *testing.F) {
	known, unknown, reply := []byte{3: 36, 11: 1, 39: 0}, []byte{3: 36, 39: 0}, []byte{3: 16, 19: 0}
	whole := slices.Concat(known, reply, reply)
	f.Add(whole, known)
	f.Add(whole, unknown)
	f.Add(whole, unknown[:20])
	f.Add(slices.Concat(known, reply), unknown)
	f.Fuzz(func(t *testing.T, first, second []byte) {
		same, err := answering(first).SameEnsemble(t.Context(), answering(second, whole, second), "")
		if !same && err == nil && (len(first) < len(whole) || len(second) < len(unknown)) {
			t.Error("got two ensembles from answers that were cut off")
		}
	})
}
