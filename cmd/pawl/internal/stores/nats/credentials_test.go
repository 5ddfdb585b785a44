package nats_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/storeurl"
)

// These tests are here because the module of the backend can't sign a JWT.

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// An operator has a server with one account, and a file with the credentials of its newest user.
type operator struct {
	t                    *testing.T
	dir                  string
	key, system, account nkeys.KeyPair
	server               *testserver.NATS
}

func newOperator(t *testing.T) (o *operator, user, url string) {
	o = &operator{t: t, dir: t.TempDir(), key: must(nkeys.CreateOperator()), system: must(nkeys.CreateAccount()), account: must(nkeys.CreateAccount())}
	o.configure()
	o.server = testserver.StartNATS(t, 1, "-c", filepath.Join(o.dir, "conf"))[0]
	return o, o.newUser(), "nats://" + o.server.Addr + "?creds=" + filepath.Join(o.dir, "creds")
}

func (o *operator) configure(revoked ...string) {
	system, account := jwt.NewAccountClaims(must(o.system.PublicKey())), jwt.NewAccountClaims(must(o.account.PublicKey()))
	account.Limits.DiskStorage, account.Limits.Streams = jwt.NoLimit, jwt.NoLimit
	for _, user := range revoked {
		account.Revoke(user)
	}
	o.write("conf", fmt.Appendf(nil, "operator: %q\nsystem_account: %s\nresolver: MEMORY\nresolver_preload: {%[2]s: %q, %s: %q}\nauthorization {timeout: 60}\n",
		must(jwt.NewOperatorClaims(must(o.key.PublicKey())).Encode(o.key)), system.Subject, must(system.Encode(o.key)), account.Subject, must(account.Encode(o.key))))
}

func (o *operator) newUser() string {
	key := must(nkeys.CreateUser())
	user := jwt.NewUserClaims(must(key.PublicKey()))
	o.write("creds", must(jwt.FormatUserConfig(must(user.Encode(o.account)), must(key.Seed()))))
	return user.Subject
}

func (o *operator) write(name string, text []byte) {
	if err := os.WriteFile(filepath.Join(o.dir, name), text, 0o600); err != nil {
		o.t.Fatal(err)
	}
}

func open(url string) driver.Backend { return must(must(storeurl.Parse(url, nats.Opener())).Open()) }

func TestAHolderGoesOnWithANewFileOfCredentials(t *testing.T) {
	o, user, url := newOperator(t)
	b := open(url)
	defer b.Close()
	c := driver.Claim{Key: "k", ID: "holder", Weight: 1, Capacity: 1, TTL: time.Hour}
	polltest.RetryIfSlow(t, "a grant", time.Second, func() (err error) {
		c.Grant, err = b.Acquire(t.Context(), c)
		return err
	})
	renew := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := b.Renew(ctx, c)
		return err
	}
	o.server.Kill()
	o.configure(user)
	o.server.Start()
	polltest.Until(t, "a refused login", func() bool {
		err := renew()
		if err == nil || errors.Is(err, driver.ErrLost) {
			t.Fatalf("a renewal of a revoked user: got %v, want a refusal", err)
		}
		return errors.Is(err, fs.ErrPermission) && errors.Is(err, driver.ErrRefused)
	})
	o.newUser()
	polltest.UntilRecovered(t, "a renewal", renew)
}

func TestCredentialsWorkWithOnlyFIPS(t *testing.T) {
	storetest.OnlyFIPS(t, func() []string {
		_, _, url := newOperator(t)
		return []string{url}
	}, open)
}
