package zookeeper

import (
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// loseSession ends the session on the server, and returns when the client has a new one.
func (r *rig) loseSession() {
	old := r.conn.SessionID()
	closeSession := []byte{0, 0, 0, 8, 0x7f, 0, 0, 0, 0xff, 0xff, 0xff, 0xf5} // the length, an xid, and the operation -11
	polltest.Until(r.t, "the server has ended the session", func() bool {
		w := r.dialer.current.Load()
		if r.conn.SessionID() != old {
			return true
		}
		w.Conn.Write(closeSession)
		return false
	})
	polltest.Until(r.t, "the client has a new session", func() bool { return r.conn.SessionID() != 0 })
}

func TestNoGrantOutlivesItsSession(t *testing.T) {
	runCases(t, map[string]func(t *testing.T, r, other *rig, key string){
		"an acquire": func(t *testing.T, r, other *rig, key string) {
			r.cycle(r.claim(key, 1))
			r.after("multi-key", func() {
				r.loseSession()
				other.take(other.claim(key, 1))
			})
			r.refuse(r.claim(key, 1))
		},
		"a renewal": func(t *testing.T, r, other *rig, key string) {
			c := r.take(r.claim(key, 1))
			r.after("set-claim", r.loseSession)
			r.fails(r.Renew, c, driver.ErrLost)
		},
		"a renewal that moves the claim": func(t *testing.T, r, other *rig, key string) {
			c := other.take(other.claim(key, 1))
			r.after("multi-key", r.loseSession)
			r.fails(r.Renew, c, driver.ErrLost)
		},
	})
}
