package s3_test

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/s3test"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/s3"
)

func listed(t *testing.T, b driver.Backend, prefix string) (keys []string) {
	t.Helper()
	for h, err := range b.List(t.Context(), prefix) {
		if err != nil {
			t.Fatal(err)
		}
		keys = append(keys, h.Claim.Key)
	}
	slices.Sort(keys)
	return keys
}

// Clients of all releases must use the same object name for a key.
func TestTheNameOfAnObjectStays(t *testing.T) {
	server := new(s3test.Server)
	acquire(t, open(t, s3test.Client(server), "app"), "Reports/2026")
	want := []string{"app/locks/reports-2026-10ae77652a174e4d9edec87eddcba0dc"}
	if got := slices.Collect(maps.Keys(server.Objects("app/locks/"))); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSpellingsOfAPrefixAreOneLockAndOtherPrefixesAreNot(t *testing.T) {
	client := s3test.Client(new(s3test.Server))
	for _, spellings := range [][]string{
		{"", "/", "//", "."},
		{"a", "a/", "/a", "/a//", "./a"},
		{"a/b", "a//b/", "a/./b"},
		{"A"}, {"ab"}, {"a/locks"}, {"locks"}, {"probes"}, {"a b"}, {"a+b"}, {"a%20b"}, {"a%2Fb"}, {"a?b#c&d=e"}, {"ä<&>"},
	} {
		acquire(t, open(t, client, spellings[0]), "k")
		defer func() { // deferred until all prefixes have their lock
			for _, prefix := range spellings {
				b := open(t, client, prefix)
				if _, err := b.Acquire(t.Context(), mutex("k")); !errors.Is(err, driver.ErrHeld) {
					t.Errorf("%q after %q: got %v, want ErrHeld", prefix, spellings[0], err)
				}
				if got := listed(t, b, ""); len(got) != 1 {
					t.Errorf("%q: got the keys %q, want only its own", prefix, got)
				}
			}
		}()
	}
}

func TestListReadsAllPagesAndOnlyLocks(t *testing.T) {
	server := new(s3test.Server)
	b := connect(t, server)
	var want []string
	for i := range 40 {
		want = append(want, acquire(t, b, fmt.Sprintf("job/%02d", i)).Key)
		acquire(t, b, fmt.Sprintf("JOB/%02d", i))
	}
	server.Set("locks/", "")
	server.Set("locks/job-notes.txt", "no lock")
	if got := listed(t, b, "job/"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := listed(t, b, ""); len(got) != 80 {
		t.Errorf("got %d keys, want 80", len(got))
	}
}

func TestListNamesADamagedKeyAndGoesOn(t *testing.T) {
	server := new(s3test.Server)
	b := connect(t, server)
	acquire(t, b, "a")
	for name := range server.Objects("locks/") {
		server.Set(name, "")
	}
	acquire(t, b, "b")
	var got []string
	for h, err := range b.List(t.Context(), "") {
		got = append(got, h.Claim.Key+" "+kind(err))
	}
	if want := []string{"a final", "b <nil>"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestListOutlastsSingleFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(s3test.Server)
		acquire(t, connect(t, server), "k")
		requests := 0
		b := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if requests++; requests%3 != 0 {
				s3test.Fail(w, 500, "InternalError")
				return
			}
			server.ServeHTTP(w, r)
		}))
		if got := listed(t, b, ""); len(got) != 1 {
			t.Errorf("got %q, want the key", got)
		}
	})
}

func TestAListThatIsCutShortIsAnError(t *testing.T) {
	b := connect(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>")
	}))
	for _, err := range b.List(t.Context(), "") {
		if err != nil {
			return
		}
	}
	t.Error("got an empty list, want an error")
}

func TestNewRefusesWhatItCannotUse(t *testing.T) {
	for _, bad := range [][2]string{
		{"", ""}, {"locks", ""}, {"s3://locks", ""}, {"https://u:MARKER@h/locks", ""}, {"https://h/locks?x=MARKER", ""},
		{s3test.URL, "a/../b"}, {s3test.URL, "a\nb"}, {s3test.URL, "\xff"}, {s3test.URL, strings.Repeat("a", 700)},
	} {
		if _, err := s3.New(new(http.Client), bad[0], &s3.Options{Prefix: bad[1]}); !errors.Is(err, driver.ErrInvalid) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%.40q: got %v, want ErrInvalid without a secret", bad, err)
		}
	}
	if _, err := s3.New(nil, s3test.URL, nil); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("without a client: got %v, want ErrInvalid", err)
	}
}
