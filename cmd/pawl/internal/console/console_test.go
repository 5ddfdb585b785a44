package console

import (
	"strings"
	"testing"
)

func TestMessagesInEachStyle(t *testing.T) {
	for style, want := range map[Style]string{
		{"never", "text"}:  "pawl: LOCK LOST a\n  b\n",
		{"always", "text"}: "pawl: \x1b[1;31mLOCK LOST\x1b[0m a\n  b\n",
		{"always", "json"}: `"message":"LOCK LOST a; b"}` + "\n",
	} {
		var b strings.Builder
		style.Write(&b, "pawl: LOCK LOST a\n  b")
		if !strings.HasSuffix(b.String(), want) {
			t.Errorf("%v: got %q, want it to end in %q", style, b.String(), want)
		}
	}
}
