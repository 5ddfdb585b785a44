package open_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestNATSServers(t *testing.T) {
	t.Parallel()
	server := testserver.SharedNATS(t)
	for _, url := range []string{
		"nats://" + server.Addr,
		"nats://" + server.Addr + "?replicas=1",
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	if err := use(t, "nats://127.0.0.1:1"); !errors.Is(err, driver.ErrRefused) {
		t.Errorf("a server that is down: got %v, want ErrRefused", err)
	}
	if err := use(t, "nats://:MARKER@"+server.Addr); err == nil || strings.Contains(err.Error(), "MARKER") {
		t.Errorf("a password without a user: got %v, want an error without it", err)
	}
	without := testserver.StartNATS(t, 1, "-js=false")[0]
	if err := use(t, "nats://"+without.Addr); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "-js") {
		t.Errorf("a server without JetStream: got %v, want ErrUnsupported that names -js", err)
	}
}

// Each authentication method of NATS is tested with valid and with invalid credentials.
func TestNATSUsers(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	operator, good, bad := natsOperator(t)
	for name, test := range map[string]struct {
		args         []string
		right, wrong string // the URL, with ADDR for the address
	}{
		"password":    {[]string{"--user", "locker", "--pass", "p@1"}, "locker:p%401@ADDR", "locker:MARKER@ADDR"},
		"token":       {[]string{"--auth", "secret"}, "secret@ADDR", "MARKER@ADDR"},
		"credentials": {[]string{"-c", operator}, "ADDR?creds=" + good, "ADDR?creds=" + bad},
		"TLS": {[]string{"--tlsverify", "--tlscert", certs.ServerCert, "--tlskey", certs.ServerKey, "--tlscacert", certs.CA},
			"ADDR?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey, "ADDR?ca=" + certs.CA},
	} {
		t.Run(name, func(t *testing.T) {
			addr := testserver.StartNATS(t, 1, test.args...)[0].Addr
			if err := use(t, "nats://"+strings.Replace(test.right, "ADDR", addr, 1)); err != nil {
				t.Errorf("the right user: %v", err)
			}
			if err := use(t, "nats://"+strings.Replace(test.wrong, "ADDR", addr, 1)); !errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), "MARKER") {
				t.Errorf("a wrong user: got %v, want ErrRefused, without the password", err)
			}
		})
	}
}

// natsOperator writes the configuration of a server that authenticates users by credentials files, and
// two such files. The server knows only the account of the first one.
func natsOperator(t *testing.T) (config, good, bad string) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
	}
	key := func(create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		pair, err := create()
		must(err)
		public, err := pair.PublicKey()
		must(err)
		return pair, public
	}
	operator, operatorID := key(nkeys.CreateOperator)
	operatorText, err := jwt.NewOperatorClaims(operatorID).Encode(operator)
	must(err)
	account := func(storage int64) (pair nkeys.KeyPair, id, text string) {
		pair, id = key(nkeys.CreateAccount)
		claims := jwt.NewAccountClaims(id)
		claims.Limits.JetStreamLimits.DiskStorage = storage
		text, err := claims.Encode(operator)
		must(err)
		return pair, id, text
	}
	dir := t.TempDir()
	credentials := func(name string, account nkeys.KeyPair) string {
		user, id := key(nkeys.CreateUser)
		text, err := jwt.NewUserClaims(id).Encode(account)
		must(err)
		seed, err := user.Seed()
		must(err)
		file, err := jwt.FormatUserConfig(text, seed)
		must(err)
		must(os.WriteFile(filepath.Join(dir, name), file, 0o600))
		return filepath.Join(dir, name)
	}
	_, systemID, system := account(0)
	locker, lockerID, lockerText := account(jwt.NoLimit)
	stranger, _, _ := account(jwt.NoLimit)
	config = filepath.Join(dir, "server.conf")
	must(os.WriteFile(config, fmt.Appendf(nil, "operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload: {%s: %s, %s: %s}\n",
		operatorText, systemID, systemID, system, lockerID, lockerText), 0o600))
	return config, credentials("good.creds", locker), credentials("bad.creds", stranger)
}
