package zookeeper

import (
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/go-zookeeper/zk"
)

// A request is one call to the ZooKeeper client.
type request struct {
	op, path string
	do       func() (reply, error)
}

// A reply holds the results of any kind of request.
type reply struct {
	text    string
	raw     []byte
	names   []string
	stat    *zk.Stat
	events  <-chan zk.Event
	results []zk.MultiResponse
}

// name returns the request's operation and the kind of node that it accesses, such as "get-claim".
func (r request) name() string {
	switch {
	case strings.Contains(path.Base(r.path), "-lock-"):
		return r.op + "-claim"
	case strings.HasSuffix(r.path, "/%none"):
		return r.op + "-none"
	case strings.Contains(r.path, "/"+recordsDir):
		return r.op + "-record"
	case strings.Count(r.path, "/") == 1:
		return r.op + "-root"
	}
	return r.op + "-key"
}

// intercepted is a client that passes each request through send.
type intercepted struct {
	client
	send func(request) (reply, error)
}

func (c intercepted) Children(path string) ([]string, *zk.Stat, error) {
	r, err := c.send(request{"children", path, func() (r reply, err error) {
		r.names, r.stat, err = c.client.Children(path)
		return r, err
	}})
	return r.names, r.stat, err
}

func (c intercepted) Create(path string, data []byte, flags int32, acl []zk.ACL) (string, error) {
	r, err := c.send(request{"create", path, func() (r reply, err error) {
		r.text, err = c.client.Create(path, data, flags, acl)
		return r, err
	}})
	return r.text, err
}

func (c intercepted) CreateContainer(path string, data []byte, flags int32, acl []zk.ACL) (string, error) {
	r, err := c.send(request{"create", path, func() (r reply, err error) {
		r.text, err = c.client.CreateContainer(path, data, flags, acl)
		return r, err
	}})
	return r.text, err
}

func (c intercepted) Delete(path string, version int32) error {
	_, err := c.send(request{"delete", path, func() (reply, error) { return reply{}, c.client.Delete(path, version) }})
	return err
}

func (c intercepted) Exists(path string) (bool, *zk.Stat, error) {
	r, err := c.send(request{"exists", path, func() (reply, error) {
		there, st, err := c.client.Exists(path)
		if !there {
			st = nil
		}
		return reply{stat: st}, err
	}})
	return r.stat != nil, r.stat, err
}

func (c intercepted) Get(path string) ([]byte, *zk.Stat, error) {
	r, err := c.send(request{"get", path, func() (r reply, err error) {
		r.raw, r.stat, err = c.client.Get(path)
		return r, err
	}})
	return r.raw, r.stat, err
}

func (c intercepted) GetW(path string) ([]byte, *zk.Stat, <-chan zk.Event, error) {
	r, err := c.send(request{"watch", path, func() (r reply, err error) {
		r.raw, r.stat, r.events, err = c.client.GetW(path)
		return r, err
	}})
	return r.raw, r.stat, r.events, err
}

// Multi names the request after the path of its first operation.
func (c intercepted) Multi(ops ...any) ([]zk.MultiResponse, error) {
	op, first := "multi", ""
	switch o := ops[0].(type) {
	case *zk.CheckVersionRequest:
		op, first = "check", o.Path
	case *zk.CreateRequest:
		first = o.Path
	case *zk.SetDataRequest:
		first = o.Path
	}
	r, err := c.send(request{op, first, func() (r reply, err error) {
		r.results, err = c.client.Multi(ops...)
		return r, err
	}})
	return r.results, err
}

func (c intercepted) Set(path string, data []byte, version int32) (*zk.Stat, error) {
	r, err := c.send(request{"set", path, func() (r reply, err error) {
		r.stat, err = c.client.Set(path, data, version)
		return r, err
	}})
	return r.stat, err
}

func (c intercepted) Sync(path string) (string, error) {
	r, err := c.send(request{"sync", path, func() (r reply, err error) {
		r.text, err = c.client.Sync(path)
		return r, err
	}})
	return r.text, err
}

// hooks let a test run code at the next request with a given name. Each hook runs once.
type hooks struct {
	listMu sync.Mutex
	list   []hook
	sent   map[string]int // the number of requests by name
}

type hook struct {
	name string
	send func(request) (reply, error)
}

func (h *hooks) instead(name string, send func(request) (reply, error)) {
	h.listMu.Lock()
	defer h.listMu.Unlock()
	h.list = append(h.list, hook{name, send})
}

func (h *hooks) before(name string, f func()) {
	h.instead(name, func(r request) (reply, error) {
		f()
		return r.do()
	})
}

func (h *hooks) after(name string, f func()) {
	h.instead(name, func(r request) (reply, error) {
		defer f()
		return r.do()
	})
}

func (h *hooks) loseAnswer(name string) {
	h.instead(name, func(r request) (reply, error) {
		r.do()
		return reply{}, zk.ErrConnectionClosed
	})
}

// pending returns the names of the hooks that have not run.
func (h *hooks) pending() (names []string) {
	h.listMu.Lock()
	defer h.listMu.Unlock()
	for _, k := range h.list {
		names = append(names, k.name)
	}
	return names
}

// count returns how many requests with that name were sent since the last call for that name.
func (h *hooks) count(name string) int {
	h.listMu.Lock()
	defer h.listMu.Unlock()
	defer delete(h.sent, name)
	return h.sent[name]
}

func (h *hooks) send(r request) (reply, error) {
	h.listMu.Lock()
	if h.sent == nil {
		h.sent = make(map[string]int)
	}
	h.sent[r.name()]++
	i := slices.IndexFunc(h.list, func(k hook) bool { return k.name == r.name() })
	if i < 0 {
		h.listMu.Unlock()
		return r.do()
	}
	send := h.list[i].send
	h.list = slices.Delete(h.list, i, i+1)
	h.listMu.Unlock()
	return send(r)
}
