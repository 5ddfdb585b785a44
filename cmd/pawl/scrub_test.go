package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/storeurl"
)

var scrubbedURLs = map[string]string{
	"":                    "",
	" ":                   " ",
	`"file:///b c"`:       "file:///b%20c",
	"sqlite:///b.db":      "sqlite:///b.db",
	"s3://b/p":            "s3://b/p",
	"redis://:SECRET@b/2": "redis://b:6379/2",
	"redis://SECRET@b":    "redis://b:6379/0",

	"rediss://b?user=u&password=SECRET&prefix=p:":             "rediss://u@b:6379/0?prefix=p:",
	"unix://u:SECRET@/b.sock?db=1":                            "redis+unix://u@/b.sock?db=1",
	"redlock://u:SECRET@a,b,c":                                "redlock+redis://u@a:6379,b:6379,c:6379/0",
	"redis+sentinel://:SECRET@a,b/m?sentinel_password=SECRET": "redis+sentinel://a:26379,b:26379/m/0",
	"etcd://u:SECRET@a,etcd://u:SECRET@b/app/":                "etcd://u@a:2379,b:2379/app/",
	"zk://u:SE#@SECRET@b/app/":                                "zk://u@b:2181/app",
	"nats://u:SECRET@b":                                       "nats://u@b:4222",
	"tls://SECRET@b":                                          "tls://" + removed + "@b:4222",
	"postgres://u@b/db":                                       "postgres://u@b:5432/db",
	"postgres://u%40x:SECRET@b/db?search_path=s":              "postgres://u%40x@b:5432/db?search_path=s",
	"host=b dbname=db user=u password='a SECRET'":             "postgres://u@b:5432/db",
	"jdbc:mysql://b/db?user=u&password=SECRET":                "mysql://u@b:3306/db",
	"u:SECRET@tcp(b)/db":                                      "mysql://u@b:3306/db",
	"https://u:SECRET@b:7295/locks":                           "https://b:7295/locks",
	"http://[::1]:7295":                                       "http://[::1]:7295",

	"http://u:1/SECRET@b":                 removed,
	"http://b?token=SECRET":               removed,
	"redis://u:a/SECRET@b":                removed,
	"redis://b?pasword=SECRET":            removed,
	"postgres://b/db?sslpassword=SECRET":  removed,
	"s3://b/p?endpoint=http://u:SECRET@h": removed,
	"SECRET":                              removed,
}

func parsedURL(t testing.TB, raw string) *storeurl.URL {
	t.Helper()
	u, err := open.Parse(raw)
	if err != nil {
		t.Fatalf("%q: %v", raw, err)
	}
	return u
}

func TestScrubbingKeepsTheInheritedStoreAndNoSecret(t *testing.T) {
	for raw, want := range scrubbedURLs {
		got := scrub([]string{"PAWL_URL=" + raw, "PAWL_PASSWORD=SECRET"}, parsedURL(t, "redis://:other@a"))
		if !slices.Equal(got, []string{"PAWL_URL=" + want}) {
			t.Errorf("%q: got %q, want %q", raw, got, want)
		}
	}
}

func TestScrubbingKnowsTheLoginOfThisRun(t *testing.T) {
	for _, test := range [][3]string{
		{"nats://u:fromfile@b", "PAWL_URL=nats://u@b", "PAWL_URL=nats://u@b:4222"},
		{"nats://u:fromfile@b", "PAWL_URL=nats://SECRET@b", "PAWL_URL=nats://" + removed + "@b:4222"},
		{"postgres://a/db", "PGUSER=u PGPASSWORD=x PGSSLPASSWORD=x", "PGUSER=u"},
		{"mem://", "PGPASSWORD=x PAWL_URL=postgresql://b/db", "PAWL_URL=postgres://b:5432/db"},
		{"mem://", "PGPASSWORD=x PAWL_PROFILE=p", "PGPASSWORD=x PAWL_PROFILE=p"},
	} {
		if got := strings.Join(scrub(strings.Fields(test[1]), parsedURL(t, test[0])), " "); got != test[2] {
			t.Errorf("%s in a run on %s: got %s, want %s", test[1], test[0], got, test[2])
		}
	}
}

func FuzzScrubbingNeverChangesTheStore(f *testing.F) {
	for raw := range scrubbedURLs {
		f.Add(raw)
	}
	used := parsedURL(f, "mem://")
	f.Fuzz(func(t *testing.T, raw string) {
		text := scrubURL(raw, used)
		after, err := open.Parse(text)
		if err != nil {
			return // a nested pawl would fail, and so can't use the wrong store
		}
		before := parsedURL(t, raw)
		if after.String() != before.String() || after.Path != before.Path || open.SecretParameter(after) {
			t.Errorf("%q: got %q, want the store %s without secrets", raw, text, before)
		}
		for _, s := range after.Servers() {
			if want := publicUser(before, used); s.HasPassword || s.User != want {
				t.Errorf("%q: got %q, want the user %q without a password", raw, text, want)
			}
		}
	})
}
