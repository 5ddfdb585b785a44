package kubeconfig_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/storeurl"
)

func write(t testing.TB, name, text string) string {
	t.Helper()
	must(t, os.WriteFile(name, []byte(text), 0o600))
	return name
}

func read(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	must(t, err)
	return string(text)
}

func plugin(script string) string {
	return fmt.Sprintf(`{"exec":{"apiVersion":"client.authentication.k8s.io/v1","interactiveMode":"Never","command":"sh","args":["-c",%q]}}`, script)
}

// The server rejects the first bearer token. Once the token has changed, the request that gets the
// rejection must reload it, and succeed.
func TestAChangedTokenIsReadAtOnce(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	ns := k.Namespace()
	for name, user := range map[string]func(file string) string{
		"file": func(file string) string { return fmt.Sprintf(`{"tokenFile":%q}`, file) },
		"plugin": func(file string) string {
			return plugin(`printf '{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential","status":{"token":"%s"}}' $(cat ` + file + `)`)
		},
		"kubeconfig": func(string) string { return `{"token":"expired"}` },
	} {
		file := write(t, filepath.Join(t.TempDir(), "token"), "expired\n")
		config := k.KubeconfigOf(user(file))
		b := open(t, "kubernetes://"+ns+"?kubeconfig="+config)
		if _, err := b.Acquire(t.Context(), mutex(name)); !errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), "expired") {
			t.Errorf("%s: got %v, want a refusal without the token", name, err)
		}
		write(t, file, testserver.KubernetesAdmin+"\n")
		write(t, config, strings.NewReplacer("expired", testserver.KubernetesAdmin, "current-context: test", "current-context: other").Replace(read(t, config)))
		acquire(t, b, mutex(name))
	}
}

func TestAPluginMayPrintAllThatKubectlReads(t *testing.T) {
	t.Parallel()
	const head = `{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential",`
	for _, answer := range []string{
		strings.ReplaceAll(head, "/", `\/`) + `"status":{"token":"t"}}`,
		"\t" + head + `"status":{"token":"t"}}`,
		head + `"note":"\ud83d\ude00","status":{"token":"t"}}`,
		head + `"status":{"token":"t","ExpirationTimestamp":""}}`,
		"apiVersion: client.authentication.k8s.io/v1\nkind: ExecCredential\nstatus:\n  token: t\n",
	} {
		file := write(t, t.TempDir()+"/answer", answer)
		if _, err := connect("kubernetes://jobs?kubeconfig=" + write(t, file+".config", strings.Replace(twoClusters, "{token: MARKER}", plugin("cat "+file), 1))); err != nil {
			t.Errorf("%s: %v", answer, err)
		}
	}
}

func TestAPluginThatFailsLaterHasSentNothing(t *testing.T) {
	t.Parallel()
	file := write(t, t.TempDir()+"/answer", `{"apiVersion":"client.authentication.k8s.io/v1","kind":"ExecCredential",
		"status":{"token":"t","expirationTimestamp":"2000-01-01T00:00:00Z"}}`)
	c, err := connect("kubernetes://jobs?kubeconfig=" + write(t, file+".config", strings.Replace(twoClusters, "{token: MARKER}", plugin("cat "+file), 1)))
	must(t, err)
	write(t, file, "")
	if _, err := c.Client.Get(c.Server); !errors.Is(err, driver.ErrRefused) || driver.Final(err) {
		t.Errorf("got %v, want a refusal for now", err)
	}
}

func TestAChangedKubeconfigMovesNoLocks(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	config := k.Kubeconfig("expired")
	b := open(t, "kubernetes://"+k.Namespace()+"?kubeconfig="+config)
	write(t, config, strings.NewReplacer("expired", testserver.KubernetesAdmin, k.Addr, "127.0.0.1:"+testserver.FreePort(t)).Replace(read(t, config)))
	if _, err := b.Acquire(t.Context(), mutex("k")); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("got %v, want a refusal: the new token is for another server", err)
	}
}

func TestCertificates(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	config := k.KubeconfigOf(fmt.Sprintf(`{"client-certificate":%q,"client-key":%q}`, k.Certs.ClientCert, k.Certs.ClientKey))
	url := "kubernetes://default?kubeconfig=" + config
	storetest.Refused(t, open(t, url), fs.ErrPermission, `User "locker" cannot get`)
	authority := testserver.NewCertificates(t).CA
	write(t, config, strings.Replace(read(t, config), k.Certs.CA, authority, 1))
	b := open(t, url)
	storetest.Refused(t, b, driver.ErrUnsupported, "certificate-authority")
	write(t, authority, read(t, k.Certs.CA))
	storetest.Refused(t, b, fs.ErrPermission, `User "locker" cannot get`)
}

// The first connection stays open and silent, like a connection to a server that has lost power.
func TestADeadConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	dead := testserver.StartProxy(t, k.Addr)
	addrs := make(chan string, 1)
	addrs <- dead.Addr
	b := dialing(t, k.StoreURL(), func() string {
		select {
		case addr := <-addrs:
			return addr
		default:
			return k.Addr
		}
	})
	defer b.Close()
	c := acquire(t, b, mutex("k"))
	dead.Blackhole()
	ctx, _ := polltest.WhileMoving(t)
	polltest.UntilRecovered(t, "a renewal", func() error {
		_, err := b.Renew(ctx, c)
		return err
	})
}

const twoClusters = `apiVersion: v1
kind: Config
current-context: dev
contexts:
- {name: dev, context: {cluster: small, user: u, namespace: unused}}
- {name: "admin@arn:eu/prod", context: {cluster: large, user: u}}
- {name: dangling, context: {cluster: gone, user: u}}
clusters:
- {name: small, cluster: {server: "https://127.0.0.1:1"}}
- {name: large, cluster: {server: "https://127.0.0.1:2/k8s/clusters/c1/"}}
users:
- {name: u, user: {token: MARKER}}
`

func connect(url string) (*kubeconfig.Cluster, error) {
	u, err := storeurl.Parse(url, kubeconfig.Opener())
	if err != nil {
		return nil, err
	}
	c, err := kubeconfig.Opener().Connect(u)
	if err != nil {
		return nil, err
	}
	return c.(*kubeconfig.Cluster), nil
}

func TestTheClusterIsThatOfKubectl(t *testing.T) {
	dir := t.TempDir()
	config, first := write(t, dir+"/config", twoClusters), write(t, dir+"/first", "current-context: admin@arn:eu/prod\n")
	t.Setenv("HOME", dir)
	const small, large = "dev small https://127.0.0.1:1", "admin@arn:eu/prod large https://127.0.0.1:2/k8s/clusters/c1"
	for _, test := range []struct{ env, url, want string }{
		{config, "kubernetes://jobs", small},
		{config, "kubernetes://jobs?context=admin@arn:eu/prod", large},
		{dir + "/missing:" + first + ":" + config, "k8s://jobs/", large},
		{first, "kubernetes://jobs?kubeconfig=" + config, small},
		{first, "kubernetes://jobs?kubeconfig=~/config", small},
		{write(t, dir+"/windows", "\ufeff"+strings.ReplaceAll(twoClusters, "\n", "\r\n")), "kubernetes://jobs", small},
	} {
		t.Setenv("KUBECONFIG", test.env)
		if c, err := connect(test.url); err != nil || c.Context+" "+c.Name+" "+c.Server != test.want {
			t.Errorf("%s with %s: got %+v, %v, want %s", test.url, test.env, c, err, test.want)
		}
	}
}

func TestConfigurationErrorsNameTheirCauseAndNoSecret(t *testing.T) {
	t.Parallel()
	file := func(old, with string) string {
		return "kubernetes://jobs?kubeconfig=" + write(t, t.TempDir()+"/config", strings.Replace(twoClusters, old, with, 1))
	}
	for url, want := range map[string]string{
		"kubernetes://":                                                 "names no namespace",
		"kubernetes://Jobs":                                             "lower-case letters",
		"kubernetes://$NAMESPACE":                                       "its namespace is not valid",
		"kubernetes://jobs/a":                                           "only a namespace",
		"kubernetes://api.example.com":                                  "?context=name",
		"kubernetes://u:MARKER@jobs":                                    "no user",
		"kubernetes://jobs?token=MARKER":                                "not supported by kubernetes://",
		"kubernetes://jobs":                                             "set KUBECONFIG",
		"kubernetes://jobs?kubeconfig=/no/file":                         "no such file",
		"kubernetes://jobs?kubeconfig=/dev/zero":                        "is a device",
		file("", "") + "&context=prod":                                  `one of ["admin@arn:eu/prod" "dangling" "dev"]`,
		file("", "") + "&context=dangling":                              `the cluster "gone"`,
		file(`:1"`, `:1", proxy-url: "socks5h://u:MARKER@127.0.0.1:1"`): "proxy-url",
		file("current-context: dev", ""):                                "no current context",
		file("{token: MARKER}", "{token: MARKER"):                       "can't be read",
		file("{token: MARKER}", plugin("exit 3")):                       "permission denied: the login plugin failed",
		file("{token: MARKER}", plugin("echo MARKER")):                  "the login plugin failed",
		file("{token: MARKER}", "{tokenFile: /no/file}"):                "/no/file",
		file("{token: MARKER}", strings.Replace(plugin(""), `"sh"`, `"/no/plugin"`, 1)): "install it",
	} {
		if _, err := connect(url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got %v, want %q and no secret", url, err, want)
		}
	}
}

func FuzzAURLIsReadBack(f *testing.F) {
	for _, rest := range []string{"jobs", "jobs//", "j%6fbs?context=a@b:c/d", "jobs?kubeconfig=/a%20b&context=%26", "a?context=x+%23+y"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		u, err := storeurl.Parse("kubernetes://"+rest, kubeconfig.Opener())
		if err != nil {
			return
		}
		again, err := storeurl.Parse(u.String(), kubeconfig.Opener())
		if err != nil || again.Path != u.Path || again.Get("context") != u.Get("context") || again.Get("kubeconfig") != u.Get("kubeconfig") {
			t.Errorf("%q is read back as %v, %v", u, again, err)
		}
	})
}
