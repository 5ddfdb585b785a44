//go:build unix

package lab

import (
	"os"
	"os/exec"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
)

// A place is the store that keeps the lock, in scenarios that work with any kind of store.
type place interface {
	lane
	url() string
	backend() driver.Backend // each call opens new connections
	free() bool
}

// anyPlace starts a Redis server, or falls back to the file store if Redis is not installed.
func (s *stage) anyPlace() place {
	for _, name := range redisServers {
		if _, err := exec.LookPath(name); err == nil {
			return s.redis("redis")
		}
	}
	dir := s.directory()
	s.report.Servers = append(s.report.Servers, "file: a directory, since there is no redis-server")
	return s.inspectedStore("file", "file://"+dir)
}

// directory creates a temporary directory that is removed when the scenario ends.
func (s *stage) directory() string {
	dir, err := os.MkdirTemp("", "pawl-lab-")
	s.must("create a directory", err)
	s.atEnd(func() { os.RemoveAll(dir) })
	return dir
}

// An inspectedStore is a store whose holder the lab looks up through pawl's backend.
type inspectedStore struct {
	s       *stage
	name    string
	address string
	asked   driver.Backend
}

func (s *stage) inspectedStore(name, url string) *inspectedStore {
	f := &inspectedStore{s: s, name: name, address: url}
	f.asked = f.backend()
	s.join(f)
	return f
}

func (f *inspectedStore) url() string { return f.address }

func (f *inspectedStore) backend() driver.Backend { return f.s.open(f.address) }

// open opens the backend for url, and closes it when the scenario ends.
func (s *stage) open(url string) driver.Backend {
	target, err := open.Parse(url)
	s.must("open "+url, err)
	b, err := target.Open()
	s.must("open "+url, err)
	s.atEnd(func() { b.Close() })
	return b
}

// stand implements lane.
func (f *inspectedStore) stand() ActorState {
	state, err := f.asked.Inspect(f.s.ctx, lockName, driver.Query{Limit: 1, AllowStale: true})
	f.s.must("ask "+f.name+" who has the lock", err)
	stand := ActorState{Name: f.name, Role: Store}
	for _, h := range state.Holders {
		if h.Held {
			stand.Holder, stand.Forever = h.Label, h.Left < 0
		}
	}
	return stand
}

func (f *inspectedStore) free() bool { return f.stand().Holder == "" }
