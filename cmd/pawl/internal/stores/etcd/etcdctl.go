package etcd

import (
	"strings"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// etcdctl returns an etcdctl command line for the URL's cluster. If the URL has a user, the command
// logs in as root and prompts for the password.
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
