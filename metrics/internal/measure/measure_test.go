package measure

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/lendtest"
)

func TestControlCharactersInAClassAreReplaced(t *testing.T) {
	if got, _ := NewClasses(nil).Of("ü\x1b[2J\u202e\u009b\xff/42"); got != "ü\ufffd[2J\ufffd\ufffd\ufffd" {
		t.Errorf("got %q", got)
	}
}

func TestBorrowedKeysKeepTheirClass(t *testing.T) {
	classes := NewClasses(nil)
	for _, first := range []bool{true, false, false} {
		var class string
		var added bool
		lendtest.Handle(func(lend func(string) string) { class, added = classes.Of(lend("invoice/42")) })
		if class != "invoice" || added != first {
			t.Errorf("got %q and %t, want invoice and %t", class, added, first)
		}
	}
}
