package clients

import (
	"bufio"
	"cmp"
	"crypto/sha1"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// A scriptCall is an EVAL or an EVALSHA on its way to Redis.
type scriptCall struct {
	name  string   // such as take.lua; "" if the proxy has not seen the source yet
	sum   string   // of the source
	words []string // the whole command. A fault may change it
}

func (c *scriptCall) is(names ...string) bool { return slices.Contains(names, c.name) }

// reply lets Redis run a Lua expression instead, and reply with its value.
func (c *scriptCall) reply(lua string) { c.words = []string{"EVAL", "return " + lua, "0"} }

// A scriptFault decides what happens to a script. If it returns false, the proxy closes the connection instead of
// passing the script on.
type scriptFault func(*scriptCall) (pass bool)

// A scriptProxy stands before a Redis server. It records the scripts, and breaks them on request.
type scriptProxy struct {
	addr string

	mu     sync.Mutex
	target string            // guarded by mu
	names  map[string]string // guarded by mu; by sum
	calls  []scriptCall      // guarded by mu
	fault  scriptFault       // guarded by mu
	links  []*proxyLink      // guarded by mu
}

type proxyLink struct{ subscribed, silent atomic.Bool }

func startScriptProxy(t *testing.T, target string) *scriptProxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	p := &scriptProxy{addr: listener.Addr().String(), target: target, names: make(map[string]string)}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.relay(client)
		}
	}()
	return p
}

func (p *scriptProxy) relay(client net.Conn) {
	defer client.Close()
	p.mu.Lock()
	target := p.target
	p.mu.Unlock()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()
	link := new(proxyLink)
	p.mu.Lock()
	p.links = append(p.links, link)
	p.mu.Unlock()
	go func() {
		_, _ = io.Copy(unlessSilent{link, client}, server) // an error ends the connection as EOF does
		client.Close()
	}()
	for in := bufio.NewReader(client); ; {
		call := scriptCall{words: readCommand(in)}
		if call.words == nil {
			return
		}
		switch strings.ToUpper(call.words[0]) {
		case "SUBSCRIBE":
			link.subscribed.Store(true)
		case "EVAL", "EVALSHA":
			if fault := p.record(&call); fault != nil && !fault(&call) {
				return
			}
		}
		command := fmt.Appendf(nil, "*%d\r\n", len(call.words))
		for _, word := range call.words {
			command = fmt.Appendf(command, "$%d\r\n%s\r\n", len(word), word)
		}
		if _, err := (unlessSilent{link, server}).Write(command); err != nil {
			return
		}
	}
}

type unlessSilent struct {
	link *proxyLink
	to   io.Writer
}

func (w unlessSilent) Write(data []byte) (int, error) {
	if w.link.silent.Load() {
		return len(data), nil
	}
	return w.to.Write(data)
}

// readCommand returns nil after an error.
func readCommand(in *bufio.Reader) (words []string) {
	var count, size int
	if _, err := fmt.Fscanf(in, "*%d\n", &count); err != nil {
		return nil
	}
	for range count {
		if _, err := fmt.Fscanf(in, "$%d\n", &size); err != nil {
			return nil
		}
		word := make([]byte, size+len("\r\n"))
		if _, err := io.ReadFull(in, word); err != nil {
			return nil
		}
		words = append(words, string(word[:size]))
	}
	return words
}

var scriptName = regexp.MustCompile(`\w+\.lua`)

// record names call, and returns the current fault.
func (p *scriptProxy) record(call *scriptCall) scriptFault {
	p.mu.Lock()
	defer p.mu.Unlock()
	call.sum = call.words[1]
	if strings.EqualFold(call.words[0], "EVAL") {
		call.sum = fmt.Sprintf("%x", sha1.Sum([]byte(call.words[1])))
		p.names[call.sum] = cmp.Or(scriptName.FindString(call.words[1]), "other")
	}
	if call.name = p.names[call.sum]; call.name != "" {
		p.calls = append(p.calls, scriptCall{call.name, call.sum, slices.Clone(call.words)})
	}
	return p.fault
}

// retarget leads new connections to another server.
func (p *scriptProxy) retarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
}

// drain returns the scripts since its last call.
func (p *scriptProxy) drain() (calls []scriptCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	calls, p.calls = p.calls, nil
	return calls
}

// recorded returns the scripts since the last call of drain.
func (p *scriptProxy) recorded() []scriptCall {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.calls)
}

// always applies f to all later scripts. nil ends that.
func (p *scriptProxy) always(f scriptFault) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fault = f
}

// once applies f to the next script that has one of the names.
func (p *scriptProxy) once(f scriptFault, names ...string) {
	var used atomic.Bool
	p.always(func(c *scriptCall) bool { return !c.is(names...) || used.Swap(true) || f(c) })
}

// silence drops all that the current connections carry from now on: those with a subscription, or the others.
func (p *scriptProxy) silence(subscribed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, link := range p.links {
		if link.subscribed.Load() == subscribed {
			link.silent.Store(true)
		}
	}
}

// hasSubscription reports whether a connection that was not silenced has subscribed.
func (p *scriptProxy) hasSubscription() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.links, func(l *proxyLink) bool { return l.subscribed.Load() && !l.silent.Load() })
}
