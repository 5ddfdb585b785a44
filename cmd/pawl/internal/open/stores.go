// Package open has the list of stores, and finds the one that a URL names.
package open

import (
	"context"
	"slices"
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/database"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/etcd"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/file"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/kubernetes"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/memory"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/nats"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/redis"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/s3"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/zookeeper"
	"github.com/pawlock/pawl/storeurl"
)

// Stores returns all kinds of stores, in the order in which the help lists them. Their packages are in
// ../stores.
func Stores() []doctor.Store {
	return []doctor.Store{
		file.Store(), redis.Store(), etcd.Store(), zookeeper.Store(), nats.Store(), kubernetes.Store(), s3.Store(),
		database.PostgreSQL(), database.MySQL(), database.SQLite(), memory.Store(),
	}
}

// Default returns the URL of the store that pawl uses if the user has chosen none.
func Default() (*storeurl.URL, error) { return file.Default() }

// Local is the word that chooses the store of [Default] in place of a URL.
const Local = "local"

// Parse parses the URL of any kind of store, or [Local]. Its errors never contain a password.
func Parse(raw string) (*storeurl.URL, error) {
	if raw == Local {
		return Default()
	}
	return storeurl.Parse(raw, openers()...)
}

// Stored returns a URL that any release of pawl has written, as in a handle, in a form that [Parse]
// accepts. It reports false if raw is no URL.
func Stored(raw string) (string, bool) {
	u, err := storeurl.ParseStored(raw, openers()...)
	if err != nil {
		return "", false
	}
	if strings.HasPrefix(u.Get("endpoint"), "http://") { // certificates had no effect, and are refused today
		u.TLS = storeurl.TLS{}
	} else if _, err := Parse(raw); err == nil {
		return raw, true
	}
	return u.String(), true
}

func openers() (all []storeurl.Opener) {
	for _, s := range Stores() {
		all = append(all, s.Opener)
	}
	return all
}

// StoreOf returns the kind of store that u names. The URL must come from [Parse].
func StoreOf(u *storeurl.URL) doctor.Store {
	all := Stores()
	return all[slices.IndexFunc(all, func(s doctor.Store) bool { return slices.Contains(s.Schemes, u.Kind()) })]
}

// SecretParameter reports whether u has a password among its parameters.
func SecretParameter(u *storeurl.URL) bool {
	return slices.ContainsFunc(StoreOf(u).Parameters, func(p storeurl.Parameter) bool { return p.Variable != "" && u.Get(p.Name) != "" })
}

// Secrets returns the names of the environment variables that may contain a store's password.
func Secrets() (names []string) {
	for _, s := range Stores() {
		names = append(names, s.PasswordVariables...)
		for _, p := range s.Parameters {
			if p.Variable != "" {
				names = append(names, p.Variable)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Examine runs the doctor on the store that u names.
func Examine(ctx context.Context, u *storeurl.URL, o doctor.Options) (*doctor.Report, error) {
	return StoreOf(u).Examine(ctx, u, o)
}

// Checks returns the checks of all stores.
func Checks() (all []doctor.Check) {
	for _, s := range Stores() {
		for _, c := range s.Checks {
			if !slices.Contains(all, c) {
				all = append(all, c)
			}
		}
	}
	return append(all, doctor.Checks()...)
}

// Explain returns the check with the given ID, ignoring case.
func Explain(id string) (doctor.Check, bool) {
	for _, c := range Checks() {
		if strings.EqualFold(c.ID, id) {
			return c, true
		}
	}
	return doctor.Check{}, false
}
