package open_test

import (
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
)

func TestAStoredNameLeadsToItsLock(t *testing.T) {
	for _, test := range []struct{ url, stored, want string }{
		{"redis://h", "lock:a/100%25", "a/100%"},
		{"redis://h", "pawl.fence:{lock:a}", "a"},
		{"redis://h", "pawl.line:lock:{a}", "{a}"},
		{"redis://h", "unlock:a", "unlock:a"},
		{"redlock://a,b,c?prefix=app.", "app.a", "a"},
		{"redis://h?prefix=app.", "apple", "apple"},
		{"redis://h?prefix=app.", "lock:a", "lock:a"},
		{"etcd://h/app/", "app/a%2Fb/694d77aa9e38260f", "a/b"},
		{"etcd://h", "invoice/42", "invoice/42"},
		{"zk://h", "/pawl/a%2Fb", "a/b"},
		{"zk://h/app", "/app/a/_c_0123-lock-0000000001", "a"},
		{"mem://", "lock:a", "lock:a"},
	} {
		u, err := open.Parse(test.url)
		if err != nil {
			t.Fatal(err)
		}
		if got := open.LockName(u, test.stored); got != test.want {
			t.Errorf("%s in %s: got %q, want %q", test.stored, test.url, got, test.want)
		}
	}
}
