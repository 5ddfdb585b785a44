package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

func TestTheServerReloadsUsersAndCertificate(t *testing.T) {
	t.Parallel()
	users, pair := filepath.Join(t.TempDir(), "users"), filepath.Join(t.TempDir(), "pair")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	const token = "0123456789abcdef0123"
	var client http.Client // trusts only the latest certificate
	write := func(user string) {
		public, private, _ := ed25519.GenerateKey(nil)
		c := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
		cert, err := x509.CreateCertificate(rand.Reader, c, c, public, private)
		check(err)
		key, _ := x509.MarshalPKCS8PrivateKey(private)
		text := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
		check(os.WriteFile(pair, text, 0o600))
		check(os.WriteFile(users, []byte(user+":"+token), 0o600))
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(text)
		client.Transport = &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}
	}
	write("anna")
	r := startPawl(t, fileURL(t), "serve", "--listen", "127.0.0.1:0", "--users", users, "--tls-cert", pair, "--tls-key", pair)
	says := func(text string) {
		polltest.Until(t, text, func() bool { return strings.Contains(r.stderr.String(), text) })
	}
	says("Ctrl-C")
	address := regexp.MustCompile(`127\.0\.0\.1:[0-9]+`).FindString(r.stderr.String())
	get := func(status int, user, path string) {
		t.Helper()
		resp, err := client.Get("https://" + user + ":" + token + "@" + address + path)
		check(err)
		resp.Body.Close()
		if resp.StatusCode != status {
			t.Errorf("%s as %s: got %d, want %d", path, user, resp.StatusCode, status)
		}
	}
	get(200, "anna", "/v1/store")
	get(200, "nobody", "/readyz")
	write("ben")
	check(r.cmd.Process.Signal(syscall.SIGHUP))
	says("reloaded")
	get(401, "anna", "/v1/store")
	says("login refused")
	check(os.Remove(users))
	check(os.Remove(pair))
	check(r.cmd.Process.Signal(syscall.SIGHUP))
	says("reload failed")
	get(200, "ben", "/v1/store")
}

func TestTheServerIsNotReadyWithoutItsStore(t *testing.T) {
	t.Parallel()
	mute, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer mute.Close()
	_, url := startServer(t, "redis://"+mute.Addr().String())
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 503} {
		if got, text := call(t, url+path, "", nil); got != want {
			t.Errorf("%s: got %d %s, want %d", path, got, text, want)
		}
	}
}
