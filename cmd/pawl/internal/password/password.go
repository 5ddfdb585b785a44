// Package password finds the password of the CLI's store: in a file, the output of a command, the URL, the
// environment or a systemd credential.
package password

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/relogin"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/storeurl"
)

// A Source supplies the password for one invocation of the CLI.
type Source struct {
	File    string        // --password-file
	Command string        // --password-command
	Timeout time.Duration // the time limit for Command if there is no terminal on which it could prompt

	Stderr io.Writer                        // for Command
	Note   func(format string, args ...any) // prints a warning

	printed *relogin.Password // the output of Command; nil until it has run
	piped   []byte            // the password of a File that this process can't read again; usually nil
	origin  string
	hint    string
}

// Origin returns where the password is from, or "" if the user expects pawl to read it there.
func (s *Source) Origin() string { return s.origin }

// Hint returns what looks wrong with the password, if anything, for a store that rejects it.
func (s *Source) Hint() string { return s.hint }

// Inherit takes over what another process has got, and this one can't get again: the output of Command,
// and the password in a File that is a pipe. Each may be nil.
func (s *Source) Inherit(printed *string, piped []byte) {
	s.piped = piped
	if printed != nil {
		s.printed = relogin.New(*printed, s.askAgain)
	}
}

// AddTo sets the password of target, or of each server of a quorum. File and Command take precedence
// over the URL, and the URL over the environment. typed says that the URL is on the command line. An
// error is a mistake in the configuration.
func (s *Source) AddTo(target *storeurl.URL, typed bool) error {
	servers := target.Servers()
	if len(servers) > 0 && s.Command != "" && s.File == "" {
		if err := s.ask(); err != nil {
			return err
		}
		for _, t := range servers {
			t.Password, t.HasPassword = s.printed.Value(), true
			t.Refresh = func() (string, error) { return s.printed.Value(), nil }
		}
	}
	if s.piped != nil {
		for _, t := range servers {
			t.Password, t.HasPassword = string(s.piped), true
		}
	} else if len(servers) > 0 && s.File != "" {
		password, err := s.readPassword()
		if err != nil {
			return fmt.Errorf("cannot read --password-file: %s", plain.Text(err.Error()))
		}
		for _, t := range servers {
			t.Password, t.HasPassword = password, true
			// Reread only a regular file for new connections, because a pipe can be read only once.
			if info, err := os.Stat(s.File); err == nil && info.Mode().IsRegular() {
				t.Refresh = s.reread
			}
		}
	}
	visible := open.SecretParameter(target)
	for _, t := range servers {
		if t.Password != "" && s.File == "" && s.Command == "" {
			visible = true
		}
	}
	var given []bool
	for _, t := range servers {
		given = append(given, t.HasPassword)
	}
	s.addAmbient(target)
	if usesPGPassword(target) {
		s.origin = "PGPASSWORD"
	}
	_, inVariable := os.LookupEnv("PAWL_PASSWORD")
	for i, t := range target.Servers() {
		if now, err := credentialNow(); err == nil && !inVariable && !given[i] && t.HasPassword && t.Password == now {
			t.Refresh = credentialNow
		}
		s.hint = cmp.Or(s.hint, s.diagnose(t))
	}
	if visible && typed {
		s.Note("a password on the command line can be read by other users of this machine: use PAWL_PASSWORD or --password-file instead")
	}
	return nil
}

// addAmbient fills in the passwords that target lacks from the environment.
//
// A trailing newline in such a password is usually a mistake, but a server that was configured from
// the same secret expects the newline. So both forms are tried on the store. The newline is removed
// only if the store rejects the exact password and does not reject the trimmed one.
func (s *Source) addAmbient(target *storeurl.URL) {
	exact := *target
	exact.Nodes = nil
	for _, n := range target.Nodes {
		node := *n
		exact.Nodes = append(exact.Nodes, &node)
	}
	differ := false
	target.AddPasswords(func(variable string) (string, bool) {
		password, ok := s.ambient(variable)
		trimmed := strings.TrimRight(password, "\r\n")
		if ok {
			s.origin = cmp.Or(s.origin, implicitOrigin(variable))
		}
		differ = differ || trimmed != password
		return trimmed, ok
	})
	if !differ {
		return
	}
	exact.AddPasswords(s.ambient)
	if !denies(&exact) || denies(target) {
		*target = exact
	}
}

// implicitOrigin returns where ambient has found variable, or "" if that was one of pawl's
// own variables.
func implicitOrigin(variable string) string {
	if _, set := os.LookupEnv(variable); !set {
		return "the systemd credential pawl.password"
	}
	if strings.HasPrefix(variable, "PAWL_") {
		return ""
	}
	return variable
}

// usesPGPassword reports whether pgx takes u's password from PGPASSWORD. A service file could
// override that variable.
func usesPGPassword(u *storeurl.URL) bool {
	service := cmp.Or(u.Get("service"), os.Getenv("PGSERVICE"))
	return u.Scheme == "postgres" && !u.HasPassword && service == "" && os.Getenv("PGPASSWORD") != ""
}

// denies reports whether the store denies a read of a lock with the credentials of u.
func denies(u *storeurl.URL) bool {
	b, err := open.Existing(u)
	if err != nil {
		return storeerror.Denied(err)
	}
	defer b.Close()
	<-doctor.ConnectAhead(b)
	ctx, cancel := context.WithTimeout(context.Background(), storeerror.FirstResponseTimeout)
	defer cancel()
	_, err = b.Inspect(ctx, "pawl-login", driver.Query{Limit: 1, AllowStale: true})
	return storeerror.Denied(err)
}

// ambient looks up a password in an environment variable. If PAWL_PASSWORD is unset, it uses
// the systemd credential instead.
func (s *Source) ambient(variable string) (string, bool) {
	password, ok := os.LookupEnv(variable)
	name := Credential()
	if ok || variable != "PAWL_PASSWORD" || name == "" {
		return password, ok
	}
	password, err := credentialNow()
	if err != nil {
		s.Note("cannot read %s: %s", plain.Text(name), plain.Text(err.Error()))
	}
	return password, err == nil
}
