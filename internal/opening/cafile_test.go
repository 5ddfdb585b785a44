package opening_test

import (
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestCAFileKeepsTheLastGoodAuthorities(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	authority := func() string {
		text, err := os.ReadFile(testserver.NewCertificates(t).CA)
		must(err)
		return string(text)
	}
	write := func(text string) {
		must(os.WriteFile("ca.pem", []byte(text), 0o600))
		must(os.Chtimes("ca.pem", time.Unix(1, 0), time.Unix(1, 0)))
	}
	a, b := authority(), authority()
	t.Chdir(t.TempDir())
	write(a)
	u := &storeurl.URL{TLS: storeurl.TLS{CA: "ca.pem"}}
	config, err := u.TLS.Config()
	must(err)
	file := opening.NewCAFile(u)
	trusts := func(what, bundle string) {
		t.Helper()
		want := x509.NewCertPool()
		want.AppendCertsFromPEM([]byte(bundle))
		if !file.Apply(config).RootCAs.Equal(want) {
			t.Fatalf("%s: got other authorities, want\n%s", what, bundle)
		}
	}

	write("")
	trusts("empty at the first connection", a)
	write(a + b)
	trusts("a bundle", a+b)
	for n := range len(a+b) - 1 {
		if cut := (a + b)[:n]; strings.TrimSpace(cut) != strings.TrimSpace(a) { // that is a valid file
			write(cut)
			trusts(fmt.Sprintf("cut after %d bytes", n), a+b)
		}
	}
	must(os.Remove("ca.pem"))
	trusts("missing", a+b)

	for what, text := range map[string]string{
		"replaced":                b,
		"no final newline":        strings.TrimSpace(b),
		"comments":                "# new\n" + b + "-----\n# end",
		"from Windows":            "\ufeff" + strings.ReplaceAll(b, "\n", "\r\n"),
		"an earlier broken block": a[:100] + "\n" + b,
	} {
		write(fmt.Sprintf("%-*s", len(text), a))
		trusts("the old authority", a)
		write(text)
		trusts(what, b)
	}
	t.Chdir(t.TempDir())
	write(a)
	trusts("another working directory", b)
}
