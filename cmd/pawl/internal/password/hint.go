package password

import (
	"cmp"
	"os"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/storeurl"
)

// diagnose returns what to tell the user if server denies access, or "" if it has a
// password. The hint never quotes the password or the user name.
func (s *Source) diagnose(server *storeurl.URL) string {
	switch {
	case server.Password != "":
	case s.File == "" && s.Command != "":
		return "the password command printed nothing, or an empty first line: make it print the password on standard output"
	case s.File != "", server.Refresh != nil: // the latter is a systemd credential
		return "the password file " + plain.Quote(cmp.Or(s.File, Credential())) +
			" is empty, or starts with an empty line: put the password on its first line"
	case userMayBePassword(server):
		return "the URL has a user name but no password: if that name is the password, the colon before it is missing, " +
			"as in redis://:PASSWORD@HOST; otherwise set PAWL_PASSWORD"
	case server.HasPassword:
		return "the password is empty: check the URL, and variables such as PAWL_PASSWORD"
	}
	return ""
}

// WithPackageHint returns denial with hint, for users of the Python and Node packages. They can't pass
// flags, so Redis's general advice, which names flags, is replaced even if hint is empty.
func WithPackageHint(denial, hint string) string {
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

// MustHideUser reports whether the user name of server may be a password that lacks its colon.
func (s *Source) MustHideUser(server storeurl.URL) bool {
	server.AddPasswords(os.LookupEnv)
	return userMayBePassword(&server) && s.File == "" && s.Command == "" && Credential() == ""
}
