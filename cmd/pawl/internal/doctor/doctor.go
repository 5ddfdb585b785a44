// Package doctor examines the store behind a URL: whether it is set up to keep
// locks, and what it can promise as it is.
//
// It only reads, unless it is asked to take a lock, or has to test the conditional writes of S3.
// If the store does not permit a check, its outcome is [Unknown], and never an error.
//
// # Reading the source
//
// Each store's checks are in cmd/pawl/internal/stores.
//   - guarantees.go builds the table of guarantees, and probe.go takes the test lock.
//   - addresses.go and probe_addresses.go find out whether the hosts of a URL, and the addresses of a
//     name, are one store. For SQL, stores/database and sqlstore/pgnotify compare the servers.
//   - ahead.go waits for an unresponsive first PostgreSQL host.
package doctor

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pawlock/pawl/storeurl"
)

// A Status is the outcome of a check.
type Status string

// The outcomes.
const (
	Pass    Status = "PASS"
	Warn    Status = "WARN"    // it works, and a fault of the store may cost a lock, or the work of those who wait
	Fail    Status = "FAIL"    // locks don't work, or get lost though nothing fails
	Unknown Status = "UNKNOWN" // the store does not permit the question, or could not answer
)

// A Finding is what one check found.
type Finding struct {
	ID      string   `json:"id"` // stable, see [Checks]
	Status  Status   `json:"status"`
	Servers []string `json:"servers,omitempty"` // that it is about, if there are several
	What    string   `json:"what"`
	Do      string   `json:"do,omitempty"` // the setting to change
}

// Options say what is asked of the store.
type Options struct {
	TTL   time.Duration // of the locks that it is to keep
	Probe bool          // take a lock, renew and release it

	// ServerOnly leaves out the standbys of a database, and the file system of SQLite.
	// They don't count for pawl run --require.
	ServerOnly bool

	StoreFlags []string // that a suggested command of pawl needs for this store

	// Lookup returns the addresses of a host. If it is nil, the resolver of the system does.
	Lookup func(context.Context, storeurl.Host) []storeurl.Host
}

// A Report is all that was found.
type Report struct {
	Store      string      `json:"store"` // its URL, without user and password
	Kind       string      `json:"kind"`  // in words
	Findings   []Finding   `json:"checks"`
	Guarantees []Guarantee `json:"guarantees"`
	Promises   Promises    `json:"promises"`

	Servers int `json:"-"` // how many were examined
}

// Where names the servers that f is about, "" if there is one in all.
func (r *Report) Where(f Finding) string {
	if n := len(f.Servers); n > 1 && n == r.Servers {
		return fmt.Sprintf("all %d servers", n)
	}
	return strings.Join(f.Servers, ", ")
}

// Failed returns how many checks failed.
func (r *Report) Failed() int {
	n := 0
	for _, f := range r.Findings {
		if f.Status == Fail {
			n++
		}
	}
	return n
}

// An Exam is an examination under way.
type Exam struct {
	Options
	URL    *storeurl.URL
	Report *Report
	Owned  []io.Closer // closed when the exam ends

	limit Cell // see [Exam.LimitExclusion]
}

// Found notes the outcome of c at a server, or "" if the store has only one. Several
// servers with the same outcome make one finding.
func (e *Exam) Found(c string, s Status, server, do, what string, args ...any) {
	f := Finding{ID: c, Status: s, What: fmt.Sprintf(what, args...), Do: do}
	if server != "" {
		f.Servers = []string{server}
	}
	for i := range e.Report.Findings {
		if o := &e.Report.Findings[i]; o.ID == f.ID && o.Status == f.Status && o.What == f.What && o.Do == f.Do {
			o.Servers = append(o.Servers, f.Servers...)
			return
		}
	}
	e.Report.Findings = append(e.Report.Findings, f)
}

// Failed reports whether c has failed somewhere.
func (e *Exam) Failed(c string) bool { return e.Has(c, Fail) }

// Has reports whether c had that outcome somewhere.
func (e *Exam) Has(c string, s Status) bool {
	return slices.ContainsFunc(e.Report.Findings, func(f Finding) bool { return f.ID == c && f.Status == s })
}

// Patience is how long a server may take that is in order; a busy one has several times
// that.
const Patience = time.Second
