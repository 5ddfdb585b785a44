package etcd

import (
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// etcdctl returns a command line of etcdctl for the cluster of the URL. If the cluster has users,
// the command is for root, and asks for the password.
func (e *exam) etcdctl(args ...string) string {
	scheme := "http://"
	if e.URL.Secure() {
		scheme = "https://"
	}
	var endpoints []string
	for _, h := range e.URL.Hosts {
		endpoints = append(endpoints, scheme+h.String())
	}
	words := []string{"etcdctl", "--endpoints", strings.Join(endpoints, ",")}
	for _, flag := range [][2]string{{"--cacert", e.URL.TLS.CA}, {"--cert", e.URL.TLS.Cert}, {"--key", e.URL.TLS.Key}} {
		if flag[1] != "" {
			words = append(words, flag[:]...)
		}
	}
	if e.URL.TLS.Insecure {
		words = append(words, "--insecure-skip-tls-verify")
	}
	if e.URL.User != "" {
		words = append(words, "--user", "root")
	}
	return plain.Command(append(words, args...)...)
}
