package open_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/internal/opening"
)

func TestAMisreadURLIsRefusedUnlessPawlHasStoredIt(t *testing.T) {
	for _, test := range []struct{ url, advice, path, prefix string }{
		{"etcd://h/app", "write /app/. To keep today's locks, write /ap%70.", "app", ""},
		{"etcds://u:p?w@h/v1?insecure=true", "write /v1/. To keep today's locks, write /v%31.", "v1", ""},
		{"etcd://h/café", "write /caf%C3%A9/. To keep today's locks, write /caf%C3%A9.", "café", ""},
		{"etcd://h/red,green blue/", "write it as %2C", "red,green blue/", ""},
		{"zk://h/x;y", "write it as %2C", "/x;y", ""},
		{"postgres://h/x,y?search_path=a,b", "write it as %2C", "x,y", ""},
		{"redis://h?prefix=x,y:", "write it as %2C", "", "x,y:"},
		{"file:///srv/${app}/locks", "%24", "/srv/${app}/locks", ""},
		{"file://localhost/./locks", "%2E", "/./locks", ""},
		{"sqlite:///:memory:", "%3A", "/:memory:", ""},
		{"file:///a://b", "%3A", "/a://b", ""},
		{"redis://h?prefix=a/?db=1", "write it as %3F", "", "a/?db=1"},
		{"redis://h?prefix=app: #production", "write the # as %23", "", "app: #production"},
	} {
		if _, err := open.Parse(test.url); err == nil || !strings.Contains(err.Error(), test.advice) {
			t.Errorf("%s: got %v, want the advice %q", test.url, err, test.advice)
		}
		escaped, _ := open.Stored(test.url)
		u, err := open.Parse(escaped)
		if err != nil || !strings.HasSuffix(u.Path, test.path) || u.Get("prefix") != test.prefix || u.String() != escaped {
			t.Errorf("%s: got %q and %v, want a URL with the same path and prefix", test.url, escaped, err)
		}
	}
}

func TestAnEtcdPrefixMayEndInAnySeparator(t *testing.T) {
	for _, url := range []string{"etcd://h", "etcd://h/", "etcd://h/app/", "etcd://h/locks:", "etcd://h/app-", "etcd://h/ap%70", "etcd://u:a #b@h/app/"} {
		if _, err := open.Parse(url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestCertificatesAreNotIgnored(t *testing.T) {
	const files = "cert=/cert&key=/key"
	u, err := open.Parse("mysql://h/db?" + files)
	if err != nil || opening.MySQLMode(u) != "required" {
		t.Errorf("MySQL: got %v and %v, want TLS to be required", u, err)
	}

	const plain = "s3://bucket?endpoint=http://127.0.0.1:1&region=us-east-1"
	if u, err = open.Parse(plain + "&" + files); err == nil {
		_, err = u.Open()
	}
	if err == nil || !strings.Contains(err.Error(), "write https://") {
		t.Errorf("S3: got %v, want the advice to use https", err)
	}
	if got, _ := open.Stored(plain + "&" + files); strings.Contains(got, "cert") {
		t.Errorf("S3 in a handle: got %s, want a URL that opens", got)
	}
}
