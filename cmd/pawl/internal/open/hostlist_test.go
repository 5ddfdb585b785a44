package open_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/storeurl"
)

func TestHostsAfterThePathAreRefusedWithTheRightSpelling(t *testing.T) {
	for raw, right := range map[string]string{
		"etcd://a/app,b/app":                                  "etcd://a,b/app",
		"etcd://b/app,a/app":                                  "etcd://b,a/app",
		"etcd://a/app/, b/app":                                "etcd://a,b/app/",
		"etcd://a/app;b/app":                                  "etcd://a,b/app",
		"etcd://a/app b/app":                                  "etcd://a,b/app",
		"etcd://a/app,b,c/app":                                "etcd://a,b,c/app",
		"etcd://a,b/app,c/app":                                "etcd://a,b,c/app",
		"etcd://a//x/y,b//x/y":                                "etcd://a,b//x/y",
		"etcd://a/x,y:z,b/x,y:z":                              "etcd://a,b/x,y:z",
		"etcd://a/x,y,b/x,y":                                  "etcd://a,b/x,y",
		"etcd://a/,b/":                                        "etcd://a,b",
		"etcd://a/app,etcd://b/app":                           "etcd://a,b/app",
		"etcd://a/app,http://b":                               "etcd://a,b/app",
		"etcd://a:2379/app,b:2379":                            "etcd://a:2379,b:2379/app",
		"etcd://a/app,10.0.0.2":                               "etcd://a,10.0.0.2/app",
		"etcd://[::1]/app,[::2]":                              "etcd://[::1],[::2]/app",
		"etcd://etcd1/app,etcd2,etcd3":                        "etcd://etcd1,etcd2,etcd3/app",
		"etcd://a.example.com/app,b.example.com":              "etcd://a.example.com,b.example.com/app",
		"etcds://a/app,b/app?ca=/ca":                          "etcds://a,b/app",
		"etcd://u:MARKER@a/app,b/app":                         "etcd://a,b/app",
		"etcd://u:MARKER@a/app,u:MARKER@b/app":                "etcd://a,b/app",
		"etcd://u:MARKER@a/app,etcd://u:MARKER@b/app":         "etcd://a,b/app",
		"zk://a/app,b/app":                                    "zk://a,b/app",
		"zookeeper://a:2181/app,b:2181/app,c:2181/app":        "zk://a:2181,b:2181,c:2181/app",
		"redis+sentinel://a/main,b/main":                      "redis+sentinel://a,b/main",
		"redis+sentinel://a/main/2,b/main/2":                  "redis+sentinel://a,b/main/2",
		"redis+sentinel://a/main,b:26379":                     "redis+sentinel://a,b:26379/main",
		"redis+sentinel://a/main?prefix=x,b/main":             "redis+sentinel://a,b/main",
		"redis+cluster://a/0,b/0":                             "redis+cluster://a,b/0",
		"redis+cluster://a?prefix=x,b?prefix=x":               "redis+cluster://a,b",
		"redis+cluster://a?password=MARKER&prefix=x,b:6379":   "redis+cluster://a,b:6379",
		"redlock://a/1,b/1,c/1":                               "redlock+redis://a,b,c/1",
		"nats://a/x,b/x":                                      "nats://a,b",
		"redis+cluster://a/1,b/1":                             "redis+cluster://a,b",
		"nats://a/,b/":                                        "nats://a,b",
		"nats://a:4222/,nats://b:4222/":                       "nats://a:4222,b:4222",
		"postgres://a/db,b/db":                                "postgres://a,b/db",
		"jdbc:postgresql://a:5432/db,b:5432/db?user=u&ssl=on": "postgres://a:5432,b:5432/db",
	} {
		_, err := open.Parse(raw)
		if err == nil {
			t.Errorf("Parse(%q): got no error, want the advice to write %s", raw, right)
			continue
		}
		_, advice, _ := strings.Cut(err.Error(), "write ")
		got, _, _ := strings.Cut(advice, " ")
		if strings.TrimSuffix(got, ";") != right || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("Parse(%q): got %q, want the advice to write %s, and no password", raw, err, right)
		}
		// The user must still choose between two forms of an etcd prefix without a separator.
		if _, err := open.Parse(right); err != nil && !strings.Contains(err.Error(), "needs a separator") {
			t.Errorf("Parse(%q): got %v for the right spelling, want no error", right, err)
		}
	}
	for _, raw := range []string{"mysql://a/db,b/db", "redis://a/0,b/0", "redis://a?prefix=x,b?prefix=x"} {
		if _, err := open.Parse(raw); err == nil || !strings.Contains(err.Error(), "several hosts") {
			t.Errorf("Parse(%q): got %v, want it refused for its several hosts", raw, err)
		}
	}
}

func TestARefusedURLSaysWhatToChange(t *testing.T) {
	for raw, want := range map[string]string{
		"etcd://a:1;b:2/app":       "write a comma",
		"zk://a,b;c":               "write a comma",
		"etcd://a:1;x=y/app":       "its port",
		"nats://a/x,b/x":           "without the path: a nats:// URL takes no path",
		"redis://a?quarantine=0s":  "must be greater than 0",
		"zk://a?session=-1s":       "must be greater than 0",
		"redis://a?quarantine=ten": "is not a duration",
	} {
		if _, err := open.Parse(raw); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q): got %v, want %q", raw, err, want)
		}
	}
}

func TestANameWithACommaKeepsItsMeaning(t *testing.T) {
	for _, test := range []struct{ raw, name, text string }{
		{"etcd://a/red,green/", "red,green/", "etcd://a:2379/red,green/"},
		{"etcd://a,b/red,green/blue/", "red,green/blue/", "etcd://a:2379,b:2379/red,green/blue/"},
		{"etcd://a/env=prod,team=x/", "env=prod,team=x/", "etcd://a:2379/env=prod,team=x/"},
		{"etcd://a/v1,v2,shard:7/", "v1,v2,shard:7/", "etcd://a:2379/v1,v2,shard:7/"},
		{"etcd://10.0.0.1/1,2,3/", "1,2,3/", "etcd://10.0.0.1:2379/1,2,3/"},
		{"etcd://10.0.0.1/v,0.1/", "v,0.1/", "etcd://10.0.0.1:2379/v,0.1/"},
		{"etcd://a/app,", "app,", "etcd://a:2379/app,"},
		{"zk://a/x,y/z", "/x,y/z", "zk://a:2181/x,y/z"},
		{"postgres://a/x,y?search_path=a,b", "x,y", "postgres://a:5432/x,y?search_path=a,b"},
		{"redis+sentinel://a/x,y", "x,y", "redis+sentinel://a:26379/x,y/0"},
		{"redis://a?prefix=x,y:", "x,y:", "redis://a:6379/0?prefix=x,y:"},
		{"redis://a?password=x,b:6379", "", "redis://a:6379/0"},
		// Percent-encoding can express any name, and the canonical URL parses to the same name.
		{"etcd://a/app%2Cb/app/", "app,b/app/", "etcd://a:2379/app%2Cb/app/"},
		{"zk://a/app%3Bb:2181", "/app;b:2181", "zk://a:2181/app%3Bb:2181"},
		{"redis://a?prefix=x%2Cb:6379", "x,b:6379", "redis://a:6379/0?prefix=x%2Cb:6379"},
	} {
		for _, raw := range []string{test.raw, test.text} {
			u, err := open.Parse(raw)
			if err != nil {
				t.Errorf("Parse(%q): got %v, want no error", raw, err)
			} else if name := u.Path + u.Get("prefix"); name != test.name || u.String() != test.text {
				t.Errorf("Parse(%q): got the name %q in %s, want %q in %s", raw, name, u, test.name, test.text)
			}
		}
	}
}

func TestSeveralURLsOfOneClusterGetTheRightSpelling(t *testing.T) {
	a, _ := open.Parse("etcd://u:MARKER@a/app/")
	b, _ := open.Parse("etcd://u:MARKER@b/app/")
	if _, err := storeurl.Join([]*storeurl.URL{a, b}); err == nil || !strings.HasSuffix(err.Error(), "give one URL, etcd://a:2379,b:2379/app/") {
		t.Errorf("got %v, want the spelling as one URL", err)
	}
}
