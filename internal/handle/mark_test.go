package handle_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/handle"
)

func TestTheKindOfAnIDDecidesItsUseAndItsShortTail(t *testing.T) {
	identity, client := driver.NewIdentity("a.b"), "a.b/"+strings.Repeat("0f", 16)+"."
	for _, test := range []struct {
		id, short string
		singleUse bool
	}{
		{identity.Next(), "1", true},
		{identity.Next() + "~31", "2~31", true},
		{client + "7", "7", true},
		{client + "031", "031", true},
		{client + "051", "051", true},
		{client + "12345678901234567890", "12345678901234567890", false},
		{client + "0412345678901234567890", "0412345678901234567890", false},
	} {
		parsed, _ := driver.ParseID(test.id)
		if short, singleUse := handle.ShortTail(parsed), handle.SingleUse(test.id); short != test.short || singleUse != test.singleUse {
			t.Errorf("%s: got %s and single use: %v, want %s and %v", test.id, short, singleUse, test.short, test.singleUse)
		}
	}
}
