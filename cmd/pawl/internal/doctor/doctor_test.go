package doctor_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// slowExam is the shortest time after which the doctor or a client goes on without a silent server.
// The result of a faster exam is final.
const slowExam = 250 * time.Millisecond

// examine runs the doctor on the store at url. The TTL is 30 s, unless change modifies the options.
func examine(t *testing.T, url string, change ...func(*doctor.Options)) *doctor.Report {
	t.Helper()
	o := doctor.Options{TTL: 30 * time.Second}
	for _, set := range change {
		set(&o)
	}
	var targets []*storeurl.URL
	for u := range strings.FieldsSeq(url) {
		target, err := open.Parse(u)
		if err != nil {
			t.Fatalf("Parse(%q): %v", u, err)
		}
		targets = append(targets, target)
	}
	target, err := storeurl.Join(targets)
	if err != nil {
		t.Fatal(err)
	}
	var r *doctor.Report
	polltest.RetryIfSlow(t, "Examine("+url+")", slowExam, func() error {
		if r, err = open.Examine(t.Context(), target, o); err != nil && !stalled(err.Error()) {
			t.Fatalf("Examine(%s): %v", url, err)
		}
		return err
	})
	for _, f := range r.Findings {
		if _, ok := open.Explain(f.ID); !ok || f.What == "" {
			t.Errorf("finding %+v: got no explanation of its ID, or no words", f)
		}
	}
	return r
}

// stalled reports whether text tells of a server that was silent, or of the election after that.
// It is broad, so it never justifies a retry by itself: the exam must also have been slow.
func stalled(text string) bool {
	return regexp.MustCompile(`(?i)deadline|time(d )?out|in time|answer|respon|leader|unavailable|not serving|no servers|no suitable peers|connect|EOF|CLUSTERDOWN|rejected the session|no vote`).MatchString(text)
}

func probing(o *doctor.Options) { o.Probe = true }

func ttl(d time.Duration) func(*doctor.Options) {
	return func(o *doctor.Options) { o.TTL = d }
}

// of returns the worst finding of the check id, or the zero value if there is none.
func of(r *doctor.Report, id string) doctor.Finding {
	var worst doctor.Finding
	rank := map[doctor.Status]int{doctor.Pass: 1, doctor.Unknown: 2, doctor.Warn: 3, doctor.Fail: 4}
	for _, f := range r.Findings {
		if f.ID == id && rank[f.Status] > rank[worst.Status] {
			worst = f
		}
	}
	return worst
}

// expect checks the status of the check id, and returns its advice.
func expect(t *testing.T, r *doctor.Report, id string, want doctor.Status) (do string) {
	t.Helper()
	f := of(r, id)
	if f.Status != want {
		t.Errorf("%s of %s: got %+v, want %s", id, r.Store, f, want)
	}
	return f.Do
}

// soon examines the store at url, wants that outcome of a check, and returns the report. It repeats
// only a slow exam, so wait until a change has reached the servers before you call it.
func soon(t *testing.T, url, id string, want doctor.Status, change ...func(*doctor.Options)) (r *doctor.Report) {
	t.Helper()
	polltest.RetryIfSlow(t, id+" of "+url, slowExam, func() error {
		r = examine(t, url, change...)
		f := of(r, id)
		if f.Status == want {
			return nil
		}
		missedWarning := f.Status == doctor.Pass && want == doctor.Warn // silence can hide a second store, but no warning
		brokenProbe := id == "PROBE" && f.Status == doctor.Fail && !stalled(f.What)
		if missedWarning || brokenProbe {
			t.Fatalf("%s of %s: got %+v, want %s", id, url, f, want)
		}
		return fmt.Errorf("got %+v, want %s", r.Findings, want)
	})
	return r
}

// probeFails wants the probe of url to fail with words. It repeats only a slow exam.
func probeFails(t *testing.T, url, words string) {
	t.Helper()
	polltest.RetryIfSlow(t, "the probe of "+url, slowExam, func() error {
		if f := of(examine(t, url, probing), "PROBE"); f.Status != doctor.Fail || !strings.Contains(f.What, words) {
			return fmt.Errorf("got %+v, want a failure with %q", f, words)
		}
		return nil
	})
}

// exclusion returns whether the report guarantees mutual exclusion under fault.
func exclusion(r *doctor.Report, fault doctor.Fault) doctor.Answer {
	for _, g := range r.Guarantees {
		if g.Fault == fault {
			return g.Exclusion.Answer
		}
	}
	return ""
}

// run executes a finding's advice as a Redis command, as redis-cli would.
func run(t *testing.T, s *testserver.Redis, do string) {
	t.Helper()
	var words []any
	for w := range strings.FieldsSeq(do) {
		words = append(words, w)
	}
	if len(words) == 0 {
		t.Fatal("got nothing to do, want a command")
	}
	s.Do(words...)
}
