package main

import (
	"os"
	"slices"
	"strings"
	"unsafe"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/storeurl"
)

// blankSecretURLs overwrites those of urls that have a secret on this process's command line, which all
// users can read. It blanks the whole URL, because each form has its own place for a password.
//
// On Unix, the strings of os.Args are the memory that ps shows. The rest of the program uses copies.
func blankSecretURLs(urls []string) {
	for _, raw := range urls {
		if u, err := open.Parse(raw); err != nil || !hasSecret(u) {
			continue
		}
		for _, arg := range os.Args[1:] {
			if arg == raw || arg == "--url="+raw {
				blank(unsafe.Slice(unsafe.StringData(arg), len(arg))[len(arg)-len(raw):])
			}
		}
	}
}

// hasSecret reports whether u has a password, or a user name that may be one.
func hasSecret(u *storeurl.URL) bool {
	return open.SecretParameter(u) || slices.ContainsFunc(u.Servers(), func(s *storeurl.URL) bool {
		return s.Password != "" || s.User != "" && publicUser(s, s) != s.User
	})
}

func blank(text []byte) {
	for i := range text {
		text[i] = '*'
	}
}

func cloneStrings(list []string) []string {
	clones := make([]string, len(list))
	for i, s := range list {
		clones[i] = strings.Clone(s)
	}
	return clones
}
