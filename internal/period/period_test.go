package period_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/period"
)

func TestThePeriodEndsBeforeTheNextTick(t *testing.T) {
	exact := driver.Traits{Name: "redis", MinTTL: 10 * time.Millisecond}
	etcd := driver.Traits{Name: "etcd", MinTTL: 2 * time.Second, TTLStep: time.Second}
	s3 := driver.Traits{Name: "s3", MinTTL: time.Second, LateExpiry: 4 * time.Second}
	limited := driver.Traits{Name: "quorum", MaxTTL: 55 * time.Second}
	for _, test := range []struct {
		traits         driver.Traits
		interval, want time.Duration
		refusal        string
	}{
		{exact, time.Hour, 55 * time.Minute, ""},
		{exact, 24 * time.Hour, 22 * time.Hour, ""},
		{exact, 10 * time.Second, 9167 * time.Millisecond, ""},
		{exact, time.Millisecond, time.Millisecond, ""},
		{exact, 3600, 0, "with its unit"},
		{etcd, 10 * time.Second, 9 * time.Second, ""},
		{etcd, 3 * time.Second, 2 * time.Second, ""},
		{etcd, 2 * time.Second, 0, "at least 3s"},
		{s3, time.Hour, 55 * time.Minute, ""},
		{s3, 10 * time.Second, 6 * time.Second, ""},
		{s3, 5 * time.Second, time.Second, ""},
		{s3, 4 * time.Second, 0, "at least 5s"},
		{limited, time.Minute, 55 * time.Second, ""},
		{limited, 61 * time.Second, 0, "the longest period in this store is 55s"},
	} {
		err := period.Validate("Every", test.interval, 0, test.traits)
		got := period.Of(test.interval, test.traits)
		switch {
		case test.refusal == "" && (err != nil || got != test.want):
			t.Errorf("%v on %s: got %v and %v, want %v", test.interval, test.traits.Name, got, err, test.want)
		case test.refusal != "" && (err == nil || !strings.Contains(err.Error(), test.refusal)):
			t.Errorf("%v on %s: got %v, want an error with %q", test.interval, test.traits.Name, err, test.refusal)
		}
	}
}

func TestOnlyAnUnfinishedRunIsAnOverrun(t *testing.T) {
	for _, test := range []struct {
		name   string
		holder driver.Holder
		want   bool
	}{
		{"running", driver.Holder{Held: true, Age: time.Hour}, true},
		{"finished", driver.Holder{Held: true, Done: true, Age: time.Hour}, false},
		{"waiting", driver.Holder{Age: time.Hour}, false},
		{"foreign", driver.Holder{Held: true, Foreign: true, Age: time.Hour}, false},
		{"unknown age", driver.Holder{Held: true, Age: -1}, false},
	} {
		if got := period.Overrun(test.holder, time.Minute, 0); got != test.want {
			t.Errorf("%s: got %t, want %t", test.name, got, test.want)
		}
	}
}

func TestAWaitForTheStoreLeavesPartOfThePeriod(t *testing.T) {
	const s = time.Second
	for _, test := range []struct {
		name               string
		period, late, want time.Duration
	}{
		{"on time", 60 * s, 0, 60 * s},
		{"late", 60 * s, 20 * s, 40 * s},
		{"a sixth remains", 60 * s, 90 * s, 10 * s},
		{"six seconds remain", 12 * s, 11 * s, 6 * s},
		{"a short period ends on time", 4 * s, s, 3 * s},
		{"as much remains as the call was late", 4 * s, 3 * s, 3 * s},
		{"no more remains than the period", 4 * s, 5 * s, 4 * s},
		{"a negative wait extends nothing", 60 * s, -s, 60 * s},
		{"no period", 0, s, 0},
	} {
		if got := period.AfterGrant(test.period, test.late); got != test.want {
			t.Errorf("%s: got %v, want %v", test.name, got, test.want)
		}
	}
}

func TestALateStartShortensThePeriod(t *testing.T) {
	const s = time.Second
	for _, test := range []struct {
		name                 string
		traits               driver.Traits
		interval, late, want time.Duration
	}{
		{"a punctual start", driver.Traits{}, time.Minute, 4 * s, 0},
		{"a late start", driver.Traits{}, time.Minute, 28 * s, 23*s + s/2},
		{"a clock that may be slow", driver.Traits{}, time.Minute, 31 * s, 0},
		{"a longer interval", driver.Traits{}, 2 * time.Minute, 59 * s, 49*s + s/2},
		{"an interval whose slack is enough", driver.Traits{}, 13 * time.Minute, 59 * s, 0},
		{"no whole minutes", driver.Traits{}, 90 * s, 28 * s, 0},
		{"whole seconds", driver.Traits{TTLStep: s}, time.Minute, 28 * s, 25*s + s/2},
		{"a late expiry", driver.Traits{LateExpiry: 4 * s}, time.Minute, 28 * s, 27 * s},
	} {
		t.Run(test.name, func(t *testing.T) {
			now := time.Date(2027, 1, 8, 3, 7, 0, 0, time.UTC).Add(test.late)
			if got := period.LateStart(now, test.interval, test.traits); got != test.want {
				t.Errorf("got %v, want %v", got, test.want)
			}
		})
	}
}
