package main

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/storeurl"
)

// diagnosePassword returns what to tell the user if server denies access, or "" if it has a
// password. The hint never quotes the password or the user name.
func (p *program) diagnosePassword(server *storeurl.URL) string {
	switch {
	case server.Password != "":
	case p.passwordFile == "" && p.passwordCommand != "":
		return "the password command printed nothing, or an empty first line: make it print the password on standard output"
	case p.passwordFile != "", server.Refresh != nil: // the latter is a systemd credential
		return "the password file " + plain.Quote(cmp.Or(p.passwordFile, credential())) +
			" is empty, or starts with an empty line: put the password on its first line"
	case userMayBePassword(server):
		return "the URL has a user name but no password: if that name is the password, the colon before it is missing, " +
			"as in redis://:PASSWORD@HOST; otherwise set PAWL_PASSWORD"
	case server.HasPassword:
		return "the password is empty: check the URL, and variables such as PAWL_PASSWORD"
	}
	return ""
}

// withHint returns the text of f with hint, which replaces the general advice of a denial. It stays
// one line, because a log or an alert may show only the last.
func withHint(f *failure, hint string) string {
	exit := fmt.Sprintf(" exit %d", f.code)
	return strings.TrimSuffix(storeerror.WithoutAdvice(f.text), exit) + " Hint: " + hint + "." + exit
}

// withPackageHint is [withHint] for users of the Python and Node packages. They can't pass flags,
// so Redis's general advice, which names flags, is replaced even if hint is empty.
func withPackageHint(denial, hint string) string {
	bare := storeerror.WithoutAdvice(denial)
	switch {
	case hint != "":
	case strings.Contains(denial, "NOAUTH"):
		hint = "put the password in the URL that you pass to Client, as in redis://:PASSWORD@HOST, or set PAWL_PASSWORD or PAWL_PASSWORD_FILE"
	case bare != denial:
		hint = "check the user name in the URL that you pass to Client, and the password, which comes from the first of " +
			"PAWL_PASSWORD_FILE, PAWL_PASSWORD_COMMAND, the URL, PAWL_PASSWORD and REDISCLI_AUTH"
	default:
		return denial
	}
	return strings.TrimSuffix(bare, ".") + ". Hint: " + hint
}

// userMayBePassword reports whether server has the form redis://WORD@host. pawl reads the word
// as a user name, but redis-cli reads it as the password.
func userMayBePassword(server *storeurl.URL) bool {
	return server.User != "" && server.Password == "" && open.StoreOf(server).Schemes[0].Name == "redis"
}
