package storeurl

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/pawlock/pawl/internal/percent"
)

// A Host is a server's network address.
type Host struct {
	Name string // a name, or an IP address without brackets
	Port int
}

// Addr returns host:port in the form that [net.Dial] accepts.
func (h Host) Addr() string { return net.JoinHostPort(h.Name, strconv.Itoa(h.Port)) }

// String returns host:port, escaped for use in a URL.
func (h Host) String() string {
	return net.JoinHostPort(strings.ReplaceAll(h.Name, "%", "%25"), strconv.Itoa(h.Port))
}

// parseHosts parses a comma-separated list of hosts.
func (u *URL) parseHosts(s string) error {
	list := strings.Split(s, ",")
	if strings.Contains(s, ";") {
		return errors.New("it has a semicolon in its hosts: write a comma between hosts, and ? before the parameters")
	}
	if len(list) > 1 && !u.Kind().Several {
		var others []string
		for _, s := range u.opener.Schemes {
			if s.Several {
				others = append(others, ", or write "+s.Name+"://")
			}
		}
		return fmt.Errorf("it has several hosts: name one%s", strings.Join(others, ""))
	}
	for _, item := range list {
		if len(list) > 1 {
			item = strings.TrimSpace(item)
		}
		h, err := parseHost(item, u.Kind().Port)
		if err != nil {
			return err
		}
		if h.Name == "" && len(list) > 1 {
			return errHost
		}
		u.DefaultHost = h.Name == ""
		h.Name = cmp.Or(h.Name, "localhost")
		u.Hosts = append(u.Hosts, h)
	}
	return nil
}

func parseHost(s string, defaultPort int) (Host, error) {
	name, port, hasPort := s, "", false
	if strings.HasPrefix(s, "[") {
		inner, after, ok := strings.Cut(s[1:], "]")
		ip, zone, _ := strings.Cut(percent.Decode(inner), "%")
		if addr := net.ParseIP(ip); !ok || percent.Encode(zone, "/?#@,]") != zone || addr == nil || !strings.Contains(ip, ":") {
			return Host{}, errHost
		}
		name = percent.Decode(inner)
		port, hasPort = strings.CutPrefix(after, ":")
		if !hasPort && after != "" {
			return Host{}, errHost
		}
	} else {
		name, port, hasPort = strings.Cut(s, ":")
		if strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._") != "" {
			return Host{}, errHost
		}
	}
	if !hasPort {
		return Host{name, defaultPort}, nil
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil || n == 0 {
		return Host{}, errPort
	}
	return Host{name, int(n)}, nil
}
