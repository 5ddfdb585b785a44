package main

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/cmd/pawl/internal/proc"
	"github.com/pawlock/pawl/cmd/pawl/internal/reload"
	"github.com/pawlock/pawl/cmd/pawl/internal/users"
	"github.com/pawlock/pawl/serve"
	"github.com/pawlock/pawl/storeurl"
)

type serveFlags struct {
	listen, users, rights, header, cert, key string
	hosts, operators                         []string
	attempts                                 int
	private                                  bool
}

func (f serveFlags) hasUsers() bool { return f.users != "" || f.header != "" }

func (p *program) serveCommand() *cobra.Command {
	var f serveFlags
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Show all locks in a browser, and let any language use them over HTTP",
		Long: `Serve a page that shows who holds which lock and who waits. Programs in any language can acquire the same
locks over HTTP, see docs/guides/http.md. Metrics for Prometheus are at /metrics.

Without --users only this machine can connect. To let others in, write a file with one line for each user: the
name, a colon, and a long random token, or the hash of a password from htpasswd -B. Browsers ask for both. For
HTTPS give --tls-cert and --tls-key. SIGHUP reads the users, the rights and the certificate again.

To share a server among teams, give --rights a file with lines such as "billing: locker billing/ invoice/". A
viewer looks, a locker also acquires locks, and an operator also breaks those of others. A user with prefixes sees
and uses only the keys that begin with them.

The packages for Python and Node need no server of yours: they start one with --private.

The locks are in the store, so you lose none if the server stops. You can run several servers with one store.`,
		Example: `  pawl serve                                     # for this machine, at http://localhost:7295

  echo "anna:$(openssl rand -hex 20)" >users     # for others too
  pawl serve --listen :7295 --users users`,
		Args: usageArgs(cobra.NoArgs),
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case f.private && (f.hasUsers() || f.rights+f.cert+f.key != "" || f.hosts != nil || f.operators != nil || cmd.Flags().Changed("listen")):
				return usage("--private serves only its caller, on a socket of its own: leave out the other flags of pawl serve")
			case f.private:
				return p.servePrivately(f.attempts)
			case (f.cert == "") != (f.key == ""):
				return usage("give both --tls-cert and --tls-key")
			case f.rights != "" && f.operators != nil:
				return usage("give --rights or --operators: in the file of --rights, write NAME: operator")
			case f.rights == "" && cmd.Flags().Changed("rights"):
				return usage("--rights is empty: name a file")
			case f.hasUsers():
			case f.rights != "":
				return usage("--rights is for users: name them with --users")
			case f.operators != nil:
				return usage("--operators chooses among users: name them with --users")
			case !loopback(f.listen):
				return usage("with --listen %s everybody on the network could take and break your locks: name the users with --users FILE (see pawl serve --help)", plain.Quote(f.listen))
			}
			return p.serve(f)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.listen, "listen", "127.0.0.1:7295", "`address` and port to listen on")
	flags.StringSliceVar(&f.hosts, "hosts", nil, "`names` under which browsers reach the server through a proxy, for example locks.example.com")
	flags.StringVar(&f.users, "users", "", "`file` with the users, NAME:TOKEN or NAME:HASH in each line")
	flags.StringVar(&f.rights, "rights", "", "`file` with roles and key prefixes, NAME: ROLE PREFIX... in each line")
	flags.StringVar(&f.header, "user-header", "", "trust a proxy on this machine, which names the user in the header `name`, for example X-Forwarded-User")
	flags.StringSliceVar(&f.operators, "operators", nil, "`names` of the users who may acquire and break locks; the others only look (default all)")
	flags.StringVar(&f.cert, "tls-cert", "", "PEM `file` with the certificate of this server and its chain, for HTTPS")
	flags.StringVar(&f.key, "tls-key", "", "PEM `file` with the key of --tls-cert")
	flags.Var((*attemptsFlag)(&f.attempts), "concurrent-attempts", "`number` of acquires that are under way in the store at once; the others wait (default depends on the store)")
	flags.BoolVar(&f.private, "private", false, "serve only this user, as the packages for Python and Node do: print the path of a Unix socket as JSON, and end when standard input is closed")
	return cmd
}

// loopback reports whether only this machine can reach the address listen.
func loopback(listen string) bool {
	host, _, _ := net.SplitHostPort(listen)
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// login returns the users of f, not yet loaded.
func (f serveFlags) login(log *slog.Logger) *reload.Value[users.Login] {
	login := new(reload.Value[users.Login])
	login.Read = func() (*users.Login, error) {
		l, err := users.Load(users.Config{File: f.users, Header: f.header, Operators: f.operators, Rights: f.rights})
		if err != nil {
			return nil, err
		}
		if err := l.Mismatch(); err != nil {
			if login.Get() == nil {
				return nil, err
			}
			log.Warn(err.Error())
		}
		for _, warning := range l.Warnings {
			log.Warn(warning)
		}
		return l, nil
	}
	return login
}

// serve serves until a signal ends it.
func (p *program) serve(f serveFlags) error {
	signals := proc.Catch()
	hangups := make(chan os.Signal, 1)
	signal.Notify(hangups, syscall.SIGHUP) // also under nohup
	defer signal.Stop(hangups)
	log := p.log()
	login := f.login(log)
	secure, loadTLS := reload.TLS(f.cert, f.key)
	load := login.Load
	if f.cert != "" {
		load = func() error { return errors.Join(login.Load(), loadTLS()) }
	}
	if err := load(); err != nil {
		return fail(exitConfig, "%s", plain.Text(err.Error()))
	}
	if f.users != "" {
		p.warnIfReadable(f.users)
	}
	s, err := p.beginOpen((*storeurl.URL).Open)
	if err != nil {
		return err
	}
	defer s.Close()
	for sig := proc.Await(s.connected, signals); sig != nil; sig = proc.Await(s.connected, signals) {
		if sig != syscall.SIGHUP {
			return nil
		}
	}
	options := &serve.Options{StoreURL: s.name, Hosts: f.hosts, Log: log, ConcurrentAttempts: f.attempts}
	if f.hasUsers() {
		options.Authorize = func(r *http.Request) (string, serve.Role) { return login.Get().Authorize(r) }
		options.Prefixes = func(user string) []string { return login.Get().Prefixes(user) }
	}
	handler, err := serve.New(measured(s.Backend, options), options)
	if err != nil {
		return fail(exitConfig, "cannot serve %s: %v", s.name, err)
	}
	listener, err := net.Listen("tcp", f.listen)
	if err != nil {
		return fail(exitConfig, "cannot serve: %v; choose another address with --listen", err)
	}
	scheme := "http"
	if f.cert != "" {
		scheme, listener = "https", tls.NewListener(listener, secure)
	}
	server := &http.Server{ // the handler limits the time for each answer
		Handler:           handler,
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       20 * time.Second, // also for a body that the handler doesn't read
		IdleTimeout:       2 * time.Minute,
		ErrorLog:          slog.NewLogLogger(options.Log.Handler(), slog.LevelDebug),
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	p.note("%s is at %s://%s (Ctrl-C ends this server; the locks stay)", s.name, scheme, listener.Addr())
	for {
		select {
		case <-hangups:
			if err := load(); err != nil {
				options.Log.Error("reload failed: what has the error stays as it was, and users and rights change only together", "error", err)
			} else {
				options.Log.Info("reloaded")
			}
		case sig := <-signals:
			if sig == syscall.SIGHUP || !proc.Stops(sig) {
				continue
			}
			_ = handler.Close() // ends what would take long
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			defer cancel()
			_ = server.Shutdown(ctx) // clients that are slower than that are cut off
			return nil
		case err := <-served:
			return fail(exitInternal, "the server has ended: %v", err)
		}
	}
}

// log returns a log on standard error, for a program that runs long.
func (p *program) log() *slog.Logger {
	options := &slog.HandlerOptions{Level: slog.LevelInfo}
	switch {
	case p.quiet:
		options.Level = slog.LevelError
	case p.verbose:
		options.Level = slog.LevelDebug
	}
	if p.logFormat == "json" {
		return slog.New(slog.NewJSONHandler(p.err, options))
	}
	return slog.New(slog.NewTextHandler(p.err, options))
}
