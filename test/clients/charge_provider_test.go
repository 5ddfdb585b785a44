package clients

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A mockProvider counts charges. It holds the first call until the test executes it and responds.
type mockProvider struct {
	t         *testing.T
	url       string
	status    chan int    // of the response to the first call
	cancelled atomic.Bool // whether the caller has hung up on the first call

	mu       sync.Mutex
	first    *chargeCall
	receipts map[string]string // the latest one for each charge ID, which find returns
	keys     map[string]string // the receipt for each idempotency key
	charges  int
}

type chargeCall struct {
	id, key string
	receipt string // empty until the call is executed
}

func startMockProvider(t *testing.T) *mockProvider {
	p := &mockProvider{t: t, status: make(chan int, 1), receipts: map[string]string{}, keys: map[string]string{}}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /charge", p.serveCharge)
	mux.HandleFunc("POST /find", p.serveFind)
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func (p *mockProvider) serveCharge(w http.ResponseWriter, r *http.Request) {
	call := &chargeCall{id: r.FormValue("id"), key: r.FormValue("key")}
	p.mu.Lock()
	isFirst := p.first == nil
	if isFirst {
		p.first = call
	} else {
		p.execute(call)
	}
	p.mu.Unlock()

	if isFirst {
		select {
		case status := <-p.status:
			w.WriteHeader(status)
		case <-r.Context().Done():
			p.cancelled.Store(true)
			return
		}
	}
	fmt.Fprint(w, call.receipt)
}

func (p *mockProvider) serveFind(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprint(w, p.receipts[r.FormValue("id")])
}

// execute charges, unless it knows the call's idempotency key. It is called with p.mu held.
func (p *mockProvider) execute(call *chargeCall) {
	if call.receipt = p.keys[call.key]; call.receipt != "" {
		return
	}
	p.charges++
	call.receipt = fmt.Sprint("receipt-", p.charges)
	p.receipts[call.id] = call.receipt
	if call.key != "" {
		p.keys[call.key] = call.receipt
	}
}

func (p *mockProvider) awaitFirstCall() {
	polltest.Until(p.t, "the first call", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.first != nil
	})
}

func (p *mockProvider) executeFirstCall() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.execute(p.first)
}

func (p *mockProvider) respond(status int) { p.status <- status }

// forgetKeys stands for a retry that comes after the idempotency keys have expired.
func (p *mockProvider) forgetKeys() {
	p.mu.Lock()
	defer p.mu.Unlock()
	clear(p.keys)
}

func (p *mockProvider) charged() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.charges
}
