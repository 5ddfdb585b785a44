package etcd_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestStreamsLogInOnlyAfterARejection(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("a secret for the tokens of this test"), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, tokens := range map[string]string{"simple": "simple", "JWT": "jwt,sign-method=HS256,priv-key=" + secret} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr, root := withUsers(t, testserver.EtcdOptions{Current: true, Args: []string{"--auth-token=" + tokens}})
			var logins atomic.Int32
			streams := etcd.Streams(t, addr, func() (string, error) {
				logins.Add(1)
				return "old", nil
			})
			for kind, use := range streams {
				for want := range int32(2) {
					logins.Store(0)
					if want == 1 { // any change of the password invalidates the tickets
						if _, err := root.UserChangePassword(t.Context(), "app", "old"); err != nil {
							t.Fatal(err)
						}
					}
					if err := errors.Join(use(), use(), use()); err != nil || logins.Load() != want {
						t.Errorf("%s: got %d logins and %v, want %d and no error", kind, logins.Load(), err, want)
					}
				}
			}
		})
	}
}
