//go:build unix

package opening_test

import (
	"crypto/tls"
	"errors"
	"os"
	"testing"

	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestARelativeCAFileIsTheOneThatTheSystemOpens(t *testing.T) {
	root, right, wrong := t.TempDir(), testserver.NewCertificates(t).CA, testserver.NewCertificates(t).CA
	want, err := (&storeurl.TLS{CA: right}).Config()
	if err := errors.Join(err, os.MkdirAll(root+"/releases/1", 0o700), os.Symlink("releases/1", root+"/current"),
		os.Symlink(right, root+"/releases/ca.pem"), os.Symlink(wrong, root+"/ca.pem")); err != nil {
		t.Fatal(err)
	}
	for dir, path := range map[string]string{root + "/current": "../ca.pem", root: "current/../ca.pem", "/": root + "/current/../ca.pem"} {
		t.Chdir(dir)
		file := opening.NewCAFile(&storeurl.URL{TLS: storeurl.TLS{CA: path}})
		if !file.Apply(new(tls.Config)).RootCAs.Equal(want.RootCAs) {
			t.Errorf("%s in %s: got another authority, want the one in releases", path, dir)
		}
	}
}
