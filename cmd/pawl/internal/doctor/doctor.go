// Package doctor examines the store that a URL names. It reports whether the store is configured
// correctly for locks, and which guarantees the store gives with its current configuration.
//
// The doctor only reads from the store, with two exceptions: it takes a test lock if [Options.Probe] is
// set, and it writes objects to test the conditional writes of S3. If the store denies what a check
// needs, the check's outcome is [Unknown], and never an error.
//
// # Reading the source
//
// Each store's checks are in cmd/pawl/internal/stores. In this package:
//   - guarantees.go builds the table of guarantees, and probe.go takes the test lock.
//   - addresses.go and probe_addresses.go find out whether all hosts of a URL, and all IP addresses of
//     each host, lead to the same store. For SQL, stores/database and sqlstore/pgnotify compare the
//     servers.
//   - ahead.go lets a backend choose its server before the first request. That can take longer than a
//     request's timeout if the first host of a PostgreSQL URL does not respond.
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
	Warn    Status = "WARN"    // locks work, but a store failure may lose a lock or disrupt the waiters' work
	Fail    Status = "FAIL"    // locks don't work, or can be lost even if nothing fails
	Unknown Status = "UNKNOWN" // the store denied the query, or could not answer it
)

// A Finding is what one check found.
type Finding struct {
	ID      string   `json:"id"` // the check's stable identifier; see [Checks]
	Status  Status   `json:"status"`
	Servers []string `json:"servers,omitempty"` // the servers that the finding applies to, if the store has several
	What    string   `json:"what"`
	Do      string   `json:"do,omitempty"` // the setting to change
}

// Options configure an examination.
type Options struct {
	TTL   time.Duration // the TTL of the locks that the store will keep
	Probe bool          // also acquire, renew and release a test lock

	// ServerOnly leaves out the standbys of a database, and the file system of SQLite.
	// They don't count for pawl run --require.
	ServerOnly bool

	StoreFlags []string // the flags that a suggested pawl command needs to select this store

	// Lookup returns the addresses of a host. If it is nil, the resolver of the system does.
	Lookup func(context.Context, storeurl.Host) []storeurl.Host
}

// A Report is the result of an examination.
type Report struct {
	Store      string      `json:"store"` // its URL, without user and password
	Kind       string      `json:"kind"`  // a human-readable description of the kind of store
	Findings   []Finding   `json:"checks"`
	Guarantees []Guarantee `json:"guarantees"`
	Promises   Promises    `json:"promises"`

	Servers int `json:"-"` // how many servers were examined
}

// Where names the servers that f applies to. It returns "" if the store has only one server.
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

// An Exam is an examination of a store that is in progress.
type Exam struct {
	Options
	URL    *storeurl.URL
	Report *Report
	Owned  []io.Closer // closed when the exam ends

	limit Cell      // see [Exam.LimitExclusion]
	added []Finding // the findings before they were merged, for [Exam.Concurrently]
}

// Found records that check c had the status s on a server. Pass "" as server if the store has only one.
// The format string what describes the finding, with args as its arguments, and the argument do is the
// remedy. Identical outcomes on several servers are merged into one finding.
func (e *Exam) Found(c string, s Status, server, do, what string, args ...any) {
	f := Finding{ID: c, Status: s, What: fmt.Sprintf(what, args...), Do: do}
	if server != "" {
		f.Servers = []string{server}
	}
	e.add(f)
}

func (e *Exam) add(f Finding) {
	e.added = append(e.added, f)
	for i := range e.Report.Findings {
		if o := &e.Report.Findings[i]; o.ID == f.ID && o.Status == f.Status && o.What == f.What && o.Do == f.Do {
			o.Servers = append(o.Servers, f.Servers...)
			return
		}
	}
	e.Report.Findings = append(e.Report.Findings, f)
}

// Failed reports whether check c has failed on any server.
func (e *Exam) Failed(c string) bool { return e.Has(c, Fail) }

// Has reports whether check c had the status s on any server.
func (e *Exam) Has(c string, s Status) bool {
	return slices.ContainsFunc(e.Report.Findings, func(f Finding) bool { return f.ID == c && f.Status == s })
}

// Patience is how long a healthy server may take to respond. Timeouts that allow for a busy server are
// multiples of it.
const Patience = time.Second
