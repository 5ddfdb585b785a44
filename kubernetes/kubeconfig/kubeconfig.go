// Package kubeconfig opens kubernetes://NAMESPACE URLs. It uses client-go to find the cluster and
// to authenticate, as kubectl does:
//
//	backend, err := storeurl.Open("kubernetes://jobs", kubeconfig.Opener())
//
// It uses the current context from the files in KUBECONFIG, or from ~/.kube/config. Without
// those, it uses the pod's in-cluster configuration. The URL parameters kubeconfig and context
// work like kubectl's flags. Credential plugins and rotating tokens are supported.
// A running process never switches clusters. The URL must name the namespace, because a context's
// namespace can differ between machines.
//
// If you have a *rest.Config already, you need only rest.HTTPClientFor and [kubernetes.New].
package kubeconfig

import (
	"errors"
	"net/http"
	"strings"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/kubename"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/kubernetes"
	"github.com/pawlock/pawl/storeurl"
)

// Opener returns the opener for kubernetes:// URLs. Its Open and Connect functions run the credential
// plugin, if there is one, but don't contact the API server. Connect returns a [*Cluster].
func Opener() storeurl.Opener {
	return storeurl.Opener{
		Schemes: []storeurl.Scheme{{Name: "kubernetes", Named: true, Form: "kubernetes://namespace",
			Help: "Kubernetes Leases, in kubectl's current cluster or the pod's own"}},
		Aliases: map[string]string{"k8s": "kubernetes"},
		Parameters: []storeurl.Parameter{
			{Name: "context", Form: "context=name", Help: "Kubernetes: the kubeconfig context (default the current one)"},
			{Name: "kubeconfig", Form: "kubeconfig=file", Help: "Kubernetes: the kubeconfig (default KUBECONFIG, or ~/.kube/config)"},
		},
		Promises: func(*storeurl.URL) storeurl.Promises { return storeurl.Promises{Quorum: true} }, // Kubernetes stores its Leases in etcd, where a write needs a majority
		Clean:    cleanURL,
		Connect:  opening.Connect(connect),
		Open:     openURL,
	}
}

func cleanURL(u *storeurl.URL) error {
	u.Path = strings.TrimRight(u.Path, "/")
	switch {
	case u.Path == "":
		// There is no default namespace. The kubeconfig context's namespace differs between machines, and
		// an empty namespace in the URL may come from an unset shell variable.
		return errors.New("it names no namespace: write kubernetes://default, for example")
	case strings.ContainsAny(u.Path, "./"):
		return errors.New("it takes only a namespace, and no server or path: write kubernetes://namespace, and choose the cluster with ?context=name")
	case !kubename.IsNamespace(u.Path):
		return errors.New("its namespace is not valid: use up to 63 lower-case letters, digits and dashes")
	}
	u.RawPath = u.Path
	return nil
}

// A Cluster is the API server and the HTTP client that a kubernetes:// URL resolves to with this
// machine's configuration.
type Cluster struct {
	Client  *http.Client // adds credentials to each request
	Server  string       // the URL of the API server
	Name    string       // the cluster's name in the kubeconfig; empty with in-cluster configuration
	Context string       // the kubeconfig context; empty with in-cluster configuration
}

// Close closes the client's idle connections, and stops refreshing its credentials. It never fails.
func (c *Cluster) Close() error {
	if t, ok := c.Client.Transport.(*transport); ok {
		t.sessions.Close()
	}
	c.Client.CloseIdleConnections()
	return nil
}

func connect(u *storeurl.URL) (*Cluster, error) {
	found, err := load(u.Get("kubeconfig"), u.Get("context"))
	if err != nil {
		return nil, err
	}
	t, err := newTransport(found, u)
	if err != nil {
		return nil, err
	}
	client := &http.Client{Transport: t, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse // don't follow redirects: the transport would send the bearer token to any host
	}}
	return &Cluster{Client: client, Server: found.server, Name: found.cluster, Context: found.context}, nil
}

func openURL(u *storeurl.URL) (driver.Backend, error) {
	c, err := connect(u)
	if err != nil {
		return nil, err
	}
	b, err := kubernetes.New(c.Client, c.Server, u.Path)
	if err != nil {
		return nil, err
	}
	return opening.Own(b, c), nil
}
