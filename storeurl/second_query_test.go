package storeurl

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/logtest"
)

func TestOpenWarnsOfASecondQueryAndKeepsTheValue(t *testing.T) {
	var prefix string
	opener := Opener{
		Schemes:    []Scheme{{Name: "store", Port: 1}},
		Parameters: []Parameter{{Name: "prefix"}},
		Open: func(u *URL) (driver.Backend, error) {
			prefix = u.Get("prefix")
			return nil, nil
		},
	}
	log := logtest.Capture(t)
	for _, url := range []string{"store://h?prefix=a%3Ftoken=SECRET", "store://h?prefix=a?token=SECRET"} {
		if _, err := Open(url, opener); err != nil || prefix != "a?token=SECRET" {
			t.Errorf("%s: got the prefix %q and %v, want the whole value", url, prefix, err)
		}
	}
	got := log.Warnings()
	if len(got) != 1 || !strings.Contains(got[0], `second ? in its parameter "prefix"`) || strings.Contains(got[0], "SECRET") {
		t.Errorf("got %q, want one warning, with the parameter's name and without its value", got)
	}
}
