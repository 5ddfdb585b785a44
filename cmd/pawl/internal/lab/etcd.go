//go:build unix

package lab

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// etcd starts a single-member etcd cluster.
func (s *stage) etcd() place {
	path := s.installed("etcd")
	ports := s.ports(2)
	client, peer := fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("http://127.0.0.1:%d", ports[1])
	p := s.program(path)
	p.args = []string{
		"--name", "lab", "--data-dir", filepath.Join(p.dir, "data"), "--logger", "zap", "--log-level", "warn",
		"--listen-client-urls", "http://" + client, "--advertise-client-urls", "http://" + client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "lab=" + peer,
	}
	if runtime.GOARCH != "amd64" {
		p.env = []string{"ETCD_UNSUPPORTED_ARCH=" + runtime.GOARCH} // etcd 3.4 needs this variable to start on such a CPU
	}
	s.must("start etcd", p.start())
	web := http.Client{Timeout: 2 * time.Second}
	defer web.CloseIdleConnections()
	get := func(path string) string {
		resp, err := web.Get("http://" + client + path)
		if err != nil {
			return ""
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body) // a partial body will do
		return string(body)
	}
	s.until("etcd is healthy", func() bool {
		s.must("start etcd", p.gone())
		return strings.Contains(get("/health"), `"health":"true"`)
	})
	_, version, _ := strings.Cut(get("/version"), `"etcdserver":"`)
	version, _, _ = strings.Cut(version, `"`)
	s.report.Servers = append(s.report.Servers, fmt.Sprintf("etcd: etcd %s on %s", version, client))
	return s.inspectedStore("etcd", "etcd://"+client)
}
