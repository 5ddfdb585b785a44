package users

import (
	"encoding/base64"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawlock/pawl/serve"
)

func TestUsersFileSpellings(t *testing.T) {
	const token = "0123456789#abcdef0123456789"
	read := func(text string, operators ...string) (*Login, error) {
		file := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "TOKEN", token)), 0o600); err != nil {
			t.Fatal(err)
		}
		l, err := Load(Config{File: file, Operators: operators})
		if err != nil {
			return nil, err
		}
		return l, l.Mismatch()
	}
	for _, text := range []string{"billing: TOKEN", "billing:TOKEN # team", "billing :\tTOKEN\t# team", "\ufeffbilling:TOKEN\r\n"} {
		l, err := read(text, "billing")
		if err != nil {
			t.Fatal(err)
		}
		user, _ := l.user(&http.Request{Header: http.Header{"Authorization": {"bearer  " + token}}})
		if user != "billing" {
			t.Errorf("%q: got %q, want billing", text, user)
		}
	}
	if _, err := read("billing:TOKEN", "biling"); err == nil {
		t.Error("an operator who is no user was accepted")
	}
	if _, err := read("billing:TOKEN" + strings.Repeat("\n", maxFile)); err == nil {
		t.Error("a file above the limit was accepted")
	}
}

func TestAllTextAfterTheColonIsAToken(t *testing.T) {
	tokens := map[string]string{
		"a": "short # but the rest makes it long", "a ": "0123456789abcdef0123:team:x/", "b": " 0123456789abcdef012",
		"c": "a phrase of many words #1", "d": "fedcba9876543210fedc #2", "e": `"00112233445566778899"`,
	}
	text := ""
	for name, token := range tokens {
		text += name + ":" + token + "\n"
	}
	l, err := Load(Config{File: fileWith(t, text)})
	if err != nil {
		t.Fatal(err)
	}
	accepted := func(name, token string) (n int) {
		basic := &http.Request{Header: http.Header{}}
		basic.SetBasicAuth(name, token)
		for _, r := range []*http.Request{basic, {Header: http.Header{"Authorization": {"Bearer " + token}}}} {
			if user, role := l.Authorize(r); user == name && role == serve.Operator {
				n++
			}
		}
		return n
	}
	for name, token := range tokens {
		if accepted(name, token) != 2 {
			t.Errorf("%q with %q is refused", name, token)
		}
	}
	if accepted("a", "short")+accepted("c", "a phrase of many words") != 0 {
		t.Error("a part of a token is accepted")
	}
	if len(l.Warnings) != 5 {
		t.Errorf("got %q, want warnings for all but d", l.Warnings)
	}
}

func TestAppendedUTF16IsNamedWithItsLine(t *testing.T) {
	write := func(first, appended string) string {
		file := filepath.Join(t.TempDir(), "file")
		text := "# f\xfcr alle\n" + first + "\n" + strings.Join(strings.Split(appended+"\r\n", ""), "\x00") + "\x00"
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	for _, c := range []Config{
		{File: write("ann:0123456789abcdef0123", "bob:fedcba9876543210fedc")},
		{Rights: write("ann: viewer", "bob: locker")},
	} {
		const want = `line [34] has NUL bytes: save the file as UTF-8` // the last byte is a line of its own
		if _, err := Load(c); err == nil || !regexp.MustCompile(want).MatchString(err.Error()) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestALineWithARoleOrASharedTokenGivesNoLogin(t *testing.T) {
	const token, other = "0123456789abcdef0123", "fedcba9876543210fedc"
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		lines, password string
		want            serve.Role
	}{
		{"ann:" + string(hash) + " viewer", "secret", serve.None},
		{"ann:" + string(hash) + ":Locker", "secret", serve.None},
		{"ann:" + token + " viewer", token + " viewer", serve.None},
		{"ann:" + token + " viewer # for audits", token + " viewer # for audits", serve.None},
		{"ann:" + token + " locker billing/", token + " locker billing/", serve.None},
		{"ann:" + token + "\nbob:" + token, token, serve.None},
		{"ann:" + token + "\nbob:" + token + " # a copy", token, serve.None},
		{"ann:" + token + " # our operator", token, serve.Operator},
		{"ann:the operator of this machine", "the operator of this machine", serve.Operator},
	} {
		l, err := Load(Config{File: fileWith(t, test.lines+"\nci:"+other), Operators: []string{"ann", "ci"}})
		if err != nil {
			t.Fatalf("%q: %v", test.lines, err)
		}
		roleOf := func(header string) serve.Role {
			_, role := l.Authorize(&http.Request{Header: http.Header{"Authorization": {header}}})
			return role
		}
		basic := roleOf("Basic " + base64.StdEncoding.EncodeToString([]byte("ann:"+test.password)))
		if bearer := roleOf("Bearer " + test.password); basic != test.want || bearer != test.want {
			t.Errorf("%q: got %v and %v, want %v", test.lines, basic, bearer, test.want)
		}
		if got := roleOf("Bearer " + other); got != serve.Operator {
			t.Errorf("%q: another user got %v, want a login", test.lines, got)
		}
		logged := regexp.MustCompile(`line 1 of --users .* gives no login: `).MatchString(strings.Join(l.Warnings, "\n"))
		if logged != (test.want == serve.None) {
			t.Errorf("%q: got the warnings %q", test.lines, l.Warnings)
		}
	}
}
