package open_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/storeurl"
)

func TestHostsAfterThePathAreRefused(t *testing.T) {
	for _, raw := range []string{
		"etcd://a/app,b/app",
		"etcd://b/app,a/app",
		"etcd://a/app/, b/app",
		"etcd://a/app;b/app",
		"etcd://a/app b/app",
		"etcd://a/app,b,c/app",
		"etcd://a,b/app,c/app",
		"etcd://a//x/y,b//x/y",
		"etcd://a/x,y:z,b/x,y:z",
		"etcd://a/x,y,b/x,y",
		"etcd://a/,b/",
		"etcd://a/app,etcd://b/app",
		"etcd://a/app,http://b",
		"etcd://a:2379/app,b:2379",
		"etcd://a/app,10.0.0.2",
		"etcd://[::1]/app,[::2]",
		"etcd://etcd1/app,etcd2,etcd3",
		"etcd://a.example.com/app,b.example.com",
		"etcds://a/app,b/app?ca=/ca",
		"etcd://u:MARKER@a/app,b/app",
		"zk://a/app,b/app",
		"zookeeper://a:2181/app,b:2181/app,c:2181/app",
		"redis+sentinel://a/main,b/main",
		"redis+sentinel://a/main/2,b/main/2",
		"redis+sentinel://a/main,b:26379",
		"redis+sentinel://a/main?prefix=x,b/main",
		"redis+cluster://a/0,b/0",
		"redis+cluster://a?prefix=x,b?prefix=x",
		"redis+cluster://a?password=MARKER&prefix=x,b:6379",
		"redlock://a/1,b/1,c/1",
		"nats://a/x,b/x",
		"redis+cluster://a/1,b/1",
		"nats://a/,b/",
		"nats://a:4222/,nats://b:4222/",
		"postgres://a/db,b/db",
		"jdbc:postgresql://a:5432/db,b:5432/db?user=u&ssl=on",
		"mysql://a/db,b/db",
		"redis://a/0,b/0",
		"redis://a?prefix=x,b?prefix=x",
	} {
		if _, err := open.Parse(raw); err == nil || !strings.Contains(err.Error(), "list all hosts first") || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("Parse(%q): got %v, want the advice to list the hosts first, and no password", raw, err)
		}
	}
}

func TestARefusedURLSaysWhatToChange(t *testing.T) {
	for raw, want := range map[string]string{
		"etcd://a:1;b:2/app":         "write a comma",
		"zk://a,b;c":                 "write a comma",
		"etcd://u:p@a/app,u:p@b/app": "an @ after the first /",
		"redis://a?quarantine=0s":    "must be greater than 0",
		"zk://a?session=-1s":         "must be greater than 0",
		"redis://a?quarantine=ten":   "is not a duration",
	} {
		if _, err := open.Parse(raw); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q): got %v, want %q", raw, err, want)
		}
	}
}

func TestAnEscapedCommaIsPartOfAName(t *testing.T) {
	for _, test := range []struct{ raw, name, text string }{
		{"postgres://a/x%2Cy?search_path=a,b", "x,y", "postgres://a:5432/x%2Cy?search_path=a,b"},
		{"redis://a?password=x,b:6379", "", "redis://a:6379/0"},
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

func TestSeveralURLsOfOneClusterAreRefused(t *testing.T) {
	a, _ := open.Parse("etcd://u:MARKER@a/app/")
	b, _ := open.Parse("etcd://u:MARKER@b/app/")
	if _, err := storeurl.Join([]*storeurl.URL{a, b}); err == nil || !strings.Contains(err.Error(), "give one URL") {
		t.Errorf("got %v, want the advice to give one URL", err)
	}
}
