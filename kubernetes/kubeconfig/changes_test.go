package kubeconfig_test

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func execCredential(status map[string]string) string {
	text, _ := json.Marshal(map[string]any{"apiVersion": "client.authentication.k8s.io/v1", "kind": "ExecCredential", "status": status})
	return string(text)
}

func TestAChangedCertificateIsReadAtOnce(t *testing.T) {
	t.Parallel()
	k, dir, foreign := testserver.SharedKubernetes(t), t.TempDir(), testserver.NewCertificates(t)
	use := func(c *testserver.Certificates) {
		cert, key := read(t, c.ClientCert), read(t, c.ClientKey)
		write(t, dir+"/cert", cert)
		write(t, dir+"/key", key)
		write(t, dir+"/answer", execCredential(map[string]string{"clientCertificateData": cert, "clientKeyData": key}))
	}
	for _, user := range []string{fmt.Sprintf(`{"client-certificate":"%s/cert","client-key":"%[1]s/key"}`, dir), plugin("cat " + dir + "/answer")} {
		use(foreign)
		b := open(t, "kubernetes://default?kubeconfig="+k.KubeconfigOf(user))
		for _, want := range []string{"rejected the credentials", `User "locker"`} {
			if _, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", user, err, want)
			}
			use(k.Certs)
		}
	}
}

func TestTheTokenOfAUserWithoutRightsIsReplaced(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	ns := k.Namespace()
	old := k.Token(ns, k.Account(ns, "list"), "list")
	config := k.Kubeconfig(old)
	b := open(t, "kubernetes://"+ns+"?kubeconfig="+config)
	write(t, config, strings.Replace(read(t, config), old, testserver.KubernetesAdmin, 1))
	polltest.UntilNil(t, "the new token counts", func() error {
		_, err := b.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
		return err
	})
}

// accepting returns a kubeconfig for a server that knows only token.
func accepting(t *testing.T, token, user string) string {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(server.Close)
	ca := write(t, t.TempDir()+"/ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	cluster := fmt.Sprintf(`%q, certificate-authority: %q, extensions: [{name: client.authentication.k8s.io/exec, extension: {audience: ours}}]`, server.URL, ca)
	return write(t, ca+".config", strings.NewReplacer(`"https://127.0.0.1:1"`, cluster, "{token: MARKER}", user).Replace(twoClusters))
}

// logsInAfter connects, changes old to next in file, and wants the server to accept the first request.
func logsInAfter(t *testing.T, config, file, old, next string) {
	t.Helper()
	c, err := connect("kubernetes://jobs?kubeconfig=" + config)
	must(t, err)
	defer c.Close()
	write(t, file, strings.Replace(read(t, file), old, next, 1))
	if resp, err := c.Client.Get(c.Server); err != nil || resp.StatusCode != http.StatusOK {
		t.Errorf("got %v, %v, want 200", resp, err)
	}
}

func TestAChangedTokenOfAnAuthProviderIsReadAtOnce(t *testing.T) {
	t.Parallel()
	signed := "e30." + base64.RawURLEncoding.EncodeToString([]byte(`{"exp":9999999999}`))
	config := accepting(t, signed+".next", `{auth-provider: {name: oidc, config: {idp-issuer-url: "https://127.0.0.1:1", client-id: c, id-token: `+signed+`.old}}}`)
	logsInAfter(t, config, config, ".old", ".next")
}

func TestAPluginIsToldOfItsClusterAndPromptsOnlyAtFirst(t *testing.T) {
	t.Setenv("GPG_TTY", "terminal")
	answer := write(t, t.TempDir()+"/answer", execCredential(map[string]string{"token": "old"}))
	user := strings.Replace(plugin(`echo "${GPG_TTY:-none} $KUBERNETES_EXEC_INFO" >>$FILE.runs; cat $FILE`),
		`"command"`, `"provideClusterInfo":true,"env":[{"name":"FILE","value":"`+answer+`"}],"command"`, 1)
	logsInAfter(t, accepting(t, "next", user), answer, "old", "next")
	runs := read(t, answer+".runs")
	for text, want := range map[string]int{"terminal {": 1, "\nnone {": 1, `"interactive":false`: 2, `"certificate-authority-data"`: 2, `"config":{"audience":"ours"}`: 2} {
		if strings.Count(runs, text) != want {
			t.Errorf("got the runs %s, want %d times %q", runs, want, text)
		}
	}
}

func TestALeaseThatWaitsForItsFinalizerGrantsNothing(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	ns := k.Namespace()
	b := admin(t, k, ns)
	c := acquire(t, b, mutex("k"))
	k.Do("PATCH", leasePath(ns, "k"), `{"metadata":{"finalizers":["example.com/backup"]}}`)
	k.Do("DELETE", leasePath(ns, "k"), "")
	must(t, b.Release(t.Context(), c))
	if _, err := admin(t, k, ns).Acquire(t.Context(), mutex("k")); !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), "being deleted") {
		t.Errorf("got %v, want a refusal", err)
	}
	k.Do("PATCH", leasePath(ns, "k"), `{"metadata":{"finalizers":null}}`)
	acquire(t, b, mutex("k"))
}
