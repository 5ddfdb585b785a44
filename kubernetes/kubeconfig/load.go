package kubeconfig

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"

	"github.com/pawlock/pawl/internal/textfile"
)

// maxKubeconfig is the maximum size of a kubeconfig file. One cluster's entry takes about 6 KiB.
const maxKubeconfig = 16 << 20

// settings are the connection settings of one kubeconfig context, or the pod's in-cluster
// configuration.
type settings struct {
	config           *rest.Config
	server           string // the API server's URL
	cluster, context string // the names in the kubeconfig; empty with in-cluster configuration
}

// load finds the settings in the same way as kubectl. The arguments correspond to its flags
// --kubeconfig and --context.
func load(file, context string) (settings, error) {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(file, "~/") { // a shell does not expand ~ inside a URL
		file = home + file[1:]
	}
	rules.ExplicitPath = file
	rules.MigrationRules, rules.WarnIfAllMissing = nil, false // otherwise client-go would copy old kubeconfig files, and print warnings
	files := strings.Join(rules.GetLoadingPrecedence(), ", ")
	if err := textfile.Check(maxKubeconfig, rules.GetLoadingPrecedence()...); err != nil {
		return settings{}, err
	}
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &clientcmd.ConfigOverrides{CurrentContext: context})
	all, err := loader.RawConfig()
	if err != nil {
		return settings{}, fmt.Errorf("the kubeconfig can't be read: %v", err)
	}
	contexts := slices.Sorted(maps.Keys(all.Contexts))
	context = cmp.Or(context, all.CurrentContext)
	chosen := all.Contexts[context]
	if context != "" && chosen == nil {
		return settings{}, fmt.Errorf("there is no context %q in %s: choose one of %q with ?context=name, or another file with KUBECONFIG", context, files, contexts)
	}
	if err := textfile.Check(textfile.MaxPEM, filesOf(all, chosen)...); err != nil {
		return settings{}, err
	}
	config, err := loader.ClientConfig()
	inKubeconfig := chosen != nil && all.Clusters[chosen.Cluster] != nil && all.Clusters[chosen.Cluster].Server != ""
	if err == nil && file != "" && !inKubeconfig {
		err = clientcmd.ErrEmptyConfig // client-go fell back to the pod's cluster, but the URL asked for a cluster from its own kubeconfig file
	}
	switch {
	case chosen != nil && all.Clusters[chosen.Cluster] == nil: // the context's cluster is missing: fail, because inside a pod client-go would fall back to the pod's cluster
		return settings{}, fmt.Errorf("the context %q names the cluster %q, which is not in %s: add it, or choose another with ?context=name", context, chosen.Cluster, files)
	case clientcmd.IsEmptyConfig(err) && len(contexts) > 0:
		return settings{}, fmt.Errorf("there is no current context with a server in %s: choose one of %q with ?context=name", files, contexts)
	case clientcmd.IsEmptyConfig(err) && file != "":
		return settings{}, fmt.Errorf("there is no cluster in %s: name another file with ?kubeconfig=file", files)
	case clientcmd.IsEmptyConfig(err):
		return settings{}, fmt.Errorf("there is no cluster in %s, and pawl is not running in a pod with a service account token: set KUBECONFIG, or add ?kubeconfig=file", files)
	case err != nil && strings.Contains(err.Error(), "proxy-url"): // don't print err: it quotes the proxy URL, including its password
		return settings{}, fmt.Errorf("a proxy-url in %s is not valid: write a URL with the scheme http, https or socks5", files)
	case err != nil:
		return settings{}, fmt.Errorf("the kubeconfig %s: %v", files, err)
	}
	server, _, err := rest.DefaultServerUrlFor(config)
	if err != nil {
		return settings{}, fmt.Errorf("the server of the context %q in %s is not a valid URL: write https://host:port", context, files)
	}
	config.UserAgent, config.BearerToken = "pawl", strings.TrimSpace(config.BearerToken)
	s := settings{config: config, server: strings.TrimRight(server.String(), "/")}
	if inKubeconfig {
		s.cluster, s.context = chosen.Cluster, context
	}
	return s, nil
}

// filesOf returns the certificates, the key and the token that the context chosen names.
func filesOf(all api.Config, chosen *api.Context) (names []string) {
	if chosen == nil {
		return nil
	}
	if cluster := all.Clusters[chosen.Cluster]; cluster != nil {
		names = append(names, cluster.CertificateAuthority)
	}
	if user := all.AuthInfos[chosen.AuthInfo]; user != nil {
		names = append(names, user.ClientCertificate, user.ClientKey, user.TokenFile)
	}
	return names
}
