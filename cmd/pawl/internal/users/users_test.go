package main

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUsersFileSpellings(t *testing.T) {
	const token = "0123456789#abcdef0123456789"
	read := func(text string, operators ...string) (*login, error) {
		file := filepath.Join(t.TempDir(), "users")
		if err := os.WriteFile(file, []byte(strings.ReplaceAll(text, "TOKEN", token)), 0o600); err != nil {
			t.Fatal(err)
		}
		l := newLogin()
		l.operators = operators
		return l, l.read(file)
	}
	for _, text := range []string{"billing: TOKEN", "billing:TOKEN # team", "billing :\tTOKEN\t# team", "\ufeffbilling:TOKEN\r\n"} {
		l, err := read(text, "billing")
		user, _ := l.user(&http.Request{Header: http.Header{"Authorization": {"bearer  " + token}}})
		if err != nil || user != "billing" {
			t.Errorf("%q: got %q, %v, want billing", text, user, err)
		}
	}
	if _, err := read("billing:TOKEN", "biling"); err == nil {
		t.Error("an operator who is no user was accepted")
	}
	if _, err := read("billing:TOKEN" + strings.Repeat("\n", 1<<20)); err == nil {
		t.Error("a file above the limit was accepted")
	}
}
