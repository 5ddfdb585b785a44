// Package storehttp makes the requests of the stores that speak HTTP, and names their objects.
package storehttp

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/doubt"
	"github.com/pawlock/pawl/internal/workers"
)

const (
	maxBody = 256 << 20

	// A request that gets 429 or 503 is sent so often. If the server names no time, the pauses
	// begin with firstPause and double.
	maxTries        = 10
	maxUnnamedTries = 4
	firstPause      = 100 * time.Millisecond

	// One wrong header must not stop a server for good.
	maxRetryAfter = 5 * time.Minute
)

// A Client sends the requests of one backend.
type Client struct {
	http http.Client

	mu        sync.Mutex
	notBefore time.Time // by Retry-After; guarded by mu
	busy      *Answer   // which has set notBefore; guarded by mu
}

// New returns a client that uses h, or else [http.DefaultClient]. It follows no redirect, because
// net/http would repeat a write as a GET, and the answer to that looks like a success.
func New(h *http.Client) *Client {
	if h == nil {
		h = http.DefaultClient
	}
	c := &Client{http: *h}
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return c
}

// A Request is a GET or a HEAD, or a write that may be carried out twice without harm.
type Request struct {
	Method, URL string
	Header      http.Header
	Body        []byte
}

func (r Request) writes() bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// Do sends r, and returns the answer whatever its status is, except 429 and 503. After those it
// waits as Retry-After says, and sends r again. The other requests of c wait too.
func (c *Client) Do(ctx context.Context, r Request) (*Answer, error) {
	_, busy := c.pause() // the last answer that has made r wait
	for tries := 1; ; tries++ {
		a, err := c.once(ctx, r)
		if err != nil && busy != nil && ctx.Err() != nil && !Busy(err) {
			err = fmt.Errorf("%w: %w", busy, err) // that has used up the time
		}
		// A proxy may answer 429 or 503 although the server has written. So from then on no error
		// may say that nothing was done.
		unsure := r.writes() && tries > 1
		switch {
		case err != nil && unsure:
			return nil, doubt.Wrap(err)
		case err != nil:
			return nil, err
		case !a.busy() && unsure && a.Status/100 == 4 && !a.conditionFailed():
			return nil, doubt.Wrap(a)
		case !a.busy():
			return a, nil
		}
		busy = a
		named := c.noteRetryAfter(a)
		if tries >= maxTries || !named && tries >= maxUnnamedTries {
			return nil, a
		}
		pause := firstPause << min(tries-1, maxUnnamedTries)
		if err := workers.Sleep(ctx, pause/2+rand.N(pause/2)); err != nil {
			return nil, fmt.Errorf("%w: %w", a, err)
		}
	}
}

// Open sends r once, and leaves the body to the caller. It is for a response that has no end.
func (c *Client) Open(ctx context.Context, r Request) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.Method, r.URL, bytes.NewReader(r.Body))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", driver.ErrInvalid, err)
	}
	req.Header.Set("Cache-Control", "no-cache")
	maps.Copy(req.Header, r.Header)
	if err := c.awaitRetryAfter(ctx); err != nil {
		return nil, err
	}
	return c.http.Do(req)
}

func (c *Client) once(ctx context.Context, r Request) (*Answer, error) {
	resp, err := c.Open(ctx, r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	a := &Answer{Status: resp.StatusCode, Header: resp.Header}
	a.Date, _ = http.ParseTime(resp.Header.Get("Date"))
	if a.Status == http.StatusPreconditionFailed && a.Header.Get("Server") == "MinIO" {
		// MinIO now closes the connection without saying so, and the next write on it would be in
		// doubt. An unread body makes net/http drop the connection.
		return a, nil
	}
	if a.Body, err = io.ReadAll(io.LimitReader(resp.Body, maxBody+1)); err != nil {
		return nil, err
	}
	if len(a.Body) > maxBody {
		return nil, fmt.Errorf("the answer of the server has more than %d MiB", maxBody>>20)
	}
	if age, _ := strconv.Atoi(a.Header.Get("Age")); age > 0 && !r.writes() {
		return nil, fmt.Errorf("%w: a cache has answered in place of the server (Age: %d): use an address without a cache", driver.ErrUnsupported, age)
	}
	return a, nil
}

// noteRetryAfter makes all requests wait as a says, and reports whether a names a time.
func (c *Client) noteRetryAfter(a *Answer) bool {
	d, named := a.retryAfter()
	until := time.Now().Add(min(d, maxRetryAfter))
	c.mu.Lock()
	defer c.mu.Unlock()
	if named && until.After(c.notBefore) {
		c.notBefore, c.busy = until, a
	}
	return named
}

// pause returns for how long requests have to wait, and the answer that says so. That is nil if they need not.
func (c *Client) pause() (time.Duration, *Answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := time.Until(c.notBefore); d > 0 {
		return d, c.busy
	}
	return 0, nil
}

func (c *Client) awaitRetryAfter(ctx context.Context) error {
	for {
		d, busy := c.pause()
		if d <= 0 {
			return nil
		}
		refusal := fmt.Errorf("%w: %w, and wants no request for %v", driver.ErrRefused, busy, d.Round(time.Second/10))
		if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= d {
			return refusal // at the deadline the caller would only hear of a timeout
		}
		if err := workers.Sleep(ctx, d); err != nil {
			return fmt.Errorf("%w: %w", refusal, err)
		}
	}
}
