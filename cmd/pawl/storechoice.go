package main

import (
	"cmp"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/forpid"
	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/password"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/storeerror"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/storeurl"
)

// A storeChoice decides which store a command opens. It takes the first of these:
//
//  1. The URLs of --url.
//  2. For pawl check, the store of the enclosing pawl run.
//  3. PAWL_URL, or the url of the configuration files, which the [settings] have found.
//  4. The store that a handle names.
//  5. The default: a directory that is local to the user and host.
//
// A mistake in the environment, such as an empty PAWL_URL, fails a command that would use 3 or 5.
type storeChoice struct {
	settings *settings
	printer  *console.Printer

	urls               []string // several are the servers of a quorum
	password           password.Source
	environmentMistake error
}

func (c *storeChoice) addFlags(cmd *cobra.Command) {
	flags := cmd.PersistentFlags()
	flags.StringArrayVar(&c.urls, "url", nil, "`store` URL; repeat for the servers of a quorum (default PAWL_URL, else a per-user directory)")
	flags.StringVar(&c.password.File, "password-file", "", "`file` with the store password on its first line")
	flags.StringVar(&c.password.Command, "password-command", "", "`command` for sh (Windows: cmd.exe) that prints the store password on its first line")
}

// followSettings takes the store from the settings, which have just been applied to cmd.
func (c *storeChoice) followSettings(cmd *cobra.Command) {
	if c.settings.wasTyped("url") {
		blankSecretURLs(c.urls)
	} else if v, set := c.settings.value("url"); set {
		c.urls = v.text
	}
	c.environmentMistake = c.settings.findEnvironmentMistake(cmd)
}

// readForCompletion applies the settings to cmd, and opens its store. It prints nothing, and changes
// only a copy of c, because the completion may stop waiting for it.
func (c *storeChoice) readForCompletion(cmd *cobra.Command) (*store, error) {
	silent := *c
	silent.settings = new(*c.settings)
	silent.printer = &console.Printer{Err: io.Discard}
	if _, err := silent.settings.apply(cmd); err != nil {
		return nil, err
	}
	if v, set := silent.settings.value("url"); set {
		silent.urls = v.text
	}
	return silent.readStore()
}

// followEnclosingRun switches to the store of the enclosing pawl run, whose URL is stored, unless --url
// was given. If that is the configured store, it keeps the configured URL, which may have a password.
func (c *storeChoice) followEnclosingRun(stored string) {
	if url, ok := open.Stored(stored); ok && !c.settings.wasTyped("url") && storeName(c.urls) != url {
		c.useStoreOfLock(url)
	}
}

// passToRenewer completes r with what the renewer of --for-pid needs to open s, and returns its flags.
func (c *storeChoice) passToRenewer(s *store, r *forpid.Request) (flags []string) {
	r.URLs = c.urls
	r.PasswordCommand = []byte(c.password.Command)
	r.Password = c.password.Printed()
	if c.password.File == "" {
		return nil
	}
	if servers := s.target.Servers(); len(servers) > 0 && !forpid.CanRead(c.password.File) {
		r.PipedPassword = []byte(servers[0].Password)
	}
	return []string{"--password-file", c.password.File}
}

// openAsRenewer opens the store that passToRenewer has put into r.
func (c *storeChoice) openAsRenewer(r forpid.Request) (*store, error) {
	c.urls = r.URLs
	c.password.Command = string(r.PasswordCommand)
	c.password.Inherit(r.Password, r.PipedPassword)
	return c.openStore()
}

// isChosen reports whether the user has named a store.
func (c *storeChoice) isChosen() bool { return len(c.urls) > 0 }

// mistake returns why the environment may select another store than the user means, or nil.
func (c *storeChoice) mistake() error { return c.environmentMistake }

// openStore opens the store that --url, PAWL_URL or the configuration names, or else the default
// store.
func (c *storeChoice) openStore() (*store, error) { return c.openWith(openWithSmallPool) }

// requireChosenStore rejects pawl once and --require if the user has chosen no store. The default
// store is local to a user and host, so each machine would run the job, and so would sudo.
func (c *storeChoice) requireChosenStore(cmd *cobra.Command) error {
	const advice = "set --url or PAWL_URL to one that all machines share, or to local if only this user on this host takes the lock"
	switch {
	case len(c.urls) > 0, c.environmentMistake != nil: // opening the store reports the mistake
		return nil
	case cmd.Name() == "once":
		return fail(exitConfig, "pawl once needs a store: %s", advice)
	case cmd.Flags().Changed("require"):
		return fail(exitConfig, "--require needs a store: %s", advice)
	}
	return nil
}

// readStore is like openStore, but does not create a store that does not exist yet.
func (c *storeChoice) readStore() (*store, error) { return c.openWith(open.Existing) }

// openWith also waits until the store has chosen among its hosts. So a silent host uses up no
// attempt, and no part of --wait.
func (c *storeChoice) openWith(how func(*storeurl.URL) (driver.Backend, error)) (*store, error) {
	s, err := c.beginOpen(how)
	if err != nil {
		return nil, err
	}
	if sig := proc.CatchUntil(s.connected); sig != nil {
		_ = s.Close()
		return nil, stoppedBy(sig)
	}
	return s, nil
}

// beginOpen is openWith for a caller that waits for store.connected itself.
func (c *storeChoice) beginOpen(how func(*storeurl.URL) (driver.Backend, error)) (*store, error) {
	target, err := c.target()
	if err != nil {
		return nil, err
	}
	backend, err := how(target)
	if err != nil {
		code := exitConfig
		if storeerror.Denied(err) {
			code = exitDenied
		}
		if len(c.urls) == 0 {
			return nil, fail(code, "cannot use %s: %v; choose another directory with --url file:///dir", target, err)
		}
		return nil, fail(code, "cannot use %s: %v", target, err)
	}
	if where := open.StoreOf(target).Where; where != nil && c.printer.Verbose {
		c.printer.Note("%s is %s", target, plain.Text(where(target)))
	}
	return &store{
		Backend: c.password.WithRelogin(backend), name: target.String(), target: target,
		password: &c.password, connected: doctor.ConnectAhead(backend),
	}, nil
}

// target returns the URL of the store to open, including its password.
func (c *storeChoice) target() (*storeurl.URL, error) {
	if c.environmentMistake != nil {
		return nil, fail(exitConfig, "%v", c.environmentMistake)
	}
	raws, from := c.urls, "the URL in the handle"
	if v, set := c.settings.value("url"); set {
		from = v.origin("url")
	}
	target, err := c.parseStore(raws, from)
	if err != nil {
		return nil, err
	}
	if err := c.refuseOverriddenProfile(target, from); err != nil {
		return nil, err
	}
	if err := c.password.AddTo(target, from == "--url"); err != nil {
		return nil, fail(exitConfig, "%v", err)
	}
	return target, nil
}

// parseStore parses raws into one store URL. Several URLs are the nodes of a quorum, and none means
// the default store. The last argument names their origin in messages, such as "--url".
func (c *storeChoice) parseStore(raws []string, from string) (*storeurl.URL, error) {
	if len(raws) == 0 {
		target, err := open.Default()
		if err != nil {
			return nil, fail(exitConfig, "%v", err)
		}
		// Print this even with --quiet. In a crontab, nothing else would show that the lock does not
		// exclude other machines.
		c.printer.Say("neither --url nor PAWL_URL is set, so the locks are in %s, and are local to this user and host; "+
			"set PAWL_URL to a shared store, or to local to keep this one", plain.Text(target.Path))
		return target, nil
	}
	var targets []*storeurl.URL
	for _, raw := range raws {
		if raw == removed {
			return nil, fail(exitConfig, "PAWL_URL of the enclosing pawl run is not a store URL, so --scrub-env has hidden it: correct it there, or pass --url")
		}
		t, err := open.Parse(raw)
		if err != nil {
			return nil, fail(exitConfig, "%s is not the URL of a store: %v", from, err)
		}
		targets = append(targets, t)
	}
	target, err := storeurl.Join(targets)
	if err != nil {
		return nil, fail(exitConfig, "--url: %v", err)
	}
	if clean, why := input.Lookalike(percent.Decode(target.String())); why != "" {
		c.printer.Note("warning: %s %s, so it may be a different store from %s", target, why, plain.Text(clean))
	}
	if target.TLS.Insecure {
		c.printer.Note("insecure=true turns off certificate verification: anyone on the network path to %s can impersonate it", target)
	}
	return target, nil
}

// openWithSmallPool opens at most four pooled connections to each master of a Redis Cluster, unless
// u sets pool_size. The default suits a server: a command would open a connection for each of its locks.
func openWithSmallPool(u *storeurl.URL) (driver.Backend, error) {
	if u.Kind().Name != "redis+cluster" || u.Get("pool_size") != "" {
		return u.Open()
	}
	small := *u
	small.Set("pool_size", "4")
	return small.Open()
}

// refuseOverriddenProfile fails if PAWL_URL or the per-user file has replaced the profile's store. Either
// store may be the one in which the other clients hold the lock.
func (c *storeChoice) refuseOverriddenProfile(target *storeurl.URL, from string) error {
	profile, typed := c.settings.chosenProfile()
	// The Python and Node packages pass their argument in PAWL_URL, and may inherit a PAWL_PROFILE.
	bothInEnvironment := from == "PAWL_URL" && !typed
	if len(profile.URL) == 0 || c.settings.wasTyped("url") || bothInEnvironment {
		return nil
	}
	// pawl check may use the store of the enclosing run instead of the configured one.
	url, _ := c.settings.value("url")
	meant, configured := joinedURL(profile.URL), joinedURL(url.text)
	if sameLocks(meant, target) || sameLocks(meant, configured) {
		return nil
	}
	selector, advice := "--profile ", "unset PAWL_URL"
	if !typed {
		selector = "PAWL_PROFILE="
	}
	if from != "PAWL_URL" { // removing the file's url would move the user's other jobs to another store
		advice = "add its url to that file, under [profile." + plain.Text(profile.Name) + "]"
	}
	return fail(exitConfig, "%s names %s, but %s%s names %s; to use the profile's store, %s, and to use the other one, pass it with --url",
		from, target, selector, plain.Shell(profile.Name), cmp.Or(storeName(profile.URL), "a url that is invalid"), advice)
}

// storeOf opens the store of hs, unless another one was named.
func (c *storeChoice) storeOf(hs handles, openStore func() (*store, error)) (*store, error) {
	c.defaultURLTo(hs[0].URL)
	s, err := openStore()
	if err != nil {
		return nil, err
	}
	if kind := s.Traits().Name; kind != "" && hs[0].Backend != "" && hs[0].Backend != kind { // a handle from 0.0.1 has no Backend
		_ = s.Close()
		return nil, usage("the handle is for a lock in %s, not in %s: specify its store with --url or PAWL_URL", plain.Text(hs[0].Backend), s.name)
	}
	return s, nil
}

// defaultURLTo makes the argument name the store's URL, unless a store is already selected or name is
// not a valid URL.
func (c *storeChoice) defaultURLTo(name string) {
	if url, ok := open.Stored(name); ok && len(c.urls) == 0 {
		c.useStoreOfLock(url)
	}
}

// useStoreOfLock selects the store in which a lock is known to be, whatever the environment says.
func (c *storeChoice) useStoreOfLock(name string) {
	c.urls = []string{name}
	c.environmentMistake = nil
}

// suggest returns a pawl command line for the lock key that uses the same store as the current
// command.
func (c *storeChoice) suggest(command, key string, flags ...string) string {
	return plain.LockCommand(command, key, append(flags, c.storeFlags()...)...)
}

// storeFlags returns the flags on the command line that select the store. Without them, a suggested
// command would use a different store. The result contains no password, and omits --password-command,
// which may contain one.
func (c *storeChoice) storeFlags() (flags []string) {
	if !c.settings.areApplied() || c.settings.wasTyped("url") {
		for _, raw := range c.urls {
			flags = append(flags, "--url", c.withoutPassword(raw))
		}
	}
	passwordFile := ""
	if !c.settings.areApplied() || c.settings.wasTyped("password-file") {
		passwordFile = c.password.File
	}
	configFile, profile := c.settings.typedFiles()
	for _, flag := range [][2]string{{"--config", configFile}, {"--profile", profile}, {"--password-file", passwordFile}} {
		if flag[1] != "" {
			flags = append(flags, flag[:]...)
		}
	}
	return flags
}

// withoutPassword returns the URL raw with its user, if it has one, and without secrets.
func (c *storeChoice) withoutPassword(raw string) string {
	u, err := open.Parse(raw)
	if err != nil {
		return "URL"
	}
	for _, s := range u.Servers() {
		if c.password.MustHideUser(*s) {
			if !c.settings.areApplied() {
				return "URL" // the configuration may still supply a password
			}
			continue // without a password, the Redis client ignores the user
		}
		isToken := (s.Scheme == "nats" || s.Scheme == "tls") && !s.HasPassword
		if s.User != "" && !isToken {
			return strings.Replace(u.String(), "://", "://"+percent.Encode(s.User, "%:/?#@")+"@", 1)
		}
	}
	return u.String()
}
