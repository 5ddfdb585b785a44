package users

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUsersFileSpellings(t *testing.T) {
	const token = "0123456789#abcdef0123456789"
	read := func(text string, operators ...string) (*Login, error) {
		file := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "TOKEN", token)), 0o600); err != nil {
			t.Fatal(err)
		}
		return Load(file, "", operators)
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
	if _, err := read("billing:TOKEN" + strings.Repeat("\n", 1<<20)); err == nil {
		t.Error("a file above the limit was accepted")
	}
}
