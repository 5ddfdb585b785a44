package storeurl

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/pawlock/pawl/internal/percent"
)

// This file rejects a URL with "late hosts": hosts that are listed after its path or parameters.
// The list of hosts ends at the first slash or question mark. In etcd://a/app,b/app the host b
// would therefore become part of the key prefix, and a client with etcd://b/app,a/app would get a
// different prefix. Both could then hold the same lock. A name that merely contains a comma is
// still accepted.

var errLateHosts = errors.New("it has hosts after its path or its parameters")

// separators are the characters that people put between the hosts of a list.
const separators = ",; \t"

// refuseLateHosts returns an error if the path or a parameter is followed by more hosts. The error
// shows the corrected URL. The arguments are the URL's parts as the user wrote them, not decoded.
func (u *URL) refuseLateHosts(hosts, path, query string) error {
	own, later := u.lateHosts(path, "")
	for item := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(item, "="); later == nil && u.isName(name) {
			own = path
			_, later = u.lateHosts(value, path)
		}
	}
	if later == nil {
		return nil
	}
	hosts += "," + strings.Join(later, ",")
	if !u.Kind().Several {
		return u.parseHosts(hosts) // fails, with an error that names the schemes that do accept several hosts
	}
	right := u.Scheme + "://" + percent.Encode(strings.ReplaceAll(hosts, " ", ""), "")
	if why := u.wrongPath(own, later); why != nil {
		right += " (without the path: " + why.Error() + ")"
	} else if own != "" {
		right += "/" + percent.Encode(own, "")
	}
	if query != "" || u.User != "" || u.HasPassword {
		right += " (with your user, password and parameters, each once)"
	}
	return fmt.Errorf("%w: write %s; if a comma or semicolon is part of a name, write it as %%2C or %%3B", errLateHosts, right)
}

// wrongPath checks whether the corrected URL that an error suggests can keep path. It returns the
// store's error if the store accepts u with the hosts in later added, but only without that path.
func (u *URL) wrongPath(path string, later []string) error {
	if path == "" || u.opener.Clean == nil {
		return nil
	}
	clean := func(path string) error {
		v := URL{Scheme: u.Scheme, opener: u.opener, Hosts: slices.Clone(u.Hosts), RawPath: "/" + path, Path: percent.Decode(path)}
		if err := v.parseHosts(strings.Join(later, ",")); err != nil {
			return err
		}
		return u.opener.Clean(&v)
	}
	if clean("") != nil {
		return nil
	}
	return clean(path)
}

// isName reports whether the named parameter takes free text that is not secret, so that messages may
// show its value.
func (u *URL) isName(parameter string) bool {
	p, _ := u.opener.parameter(parameter)
	return p.Name != "" && p.Read == nil && !p.Secret
}

// lateHosts splits text, which is a path or a parameter's value, into the value itself (own) and
// any hosts that follow it. It returns no hosts unless one of them is certainly a host. If text is
// the value of a parameter, path is the URL's path.
func (u *URL) lateHosts(text, path string) (own string, hosts []string) {
	const most = 16 // how many separators are tried as the end of own; each try costs a pass over the text
	for end, tries := 0, 0; tries < most; end, tries = end+1, tries+1 {
		i := strings.IndexAny(text[end:], separators)
		if i < 0 {
			break
		}
		end += i
		later, certain := u.readHosts(text[end:], strings.Trim(cmp.Or(path, text[:end]), "/"))
		repeats := strings.Contains(text[end:], "/"+text[:end])
		leadingComma := end == 0 && text[0] == ','
		splits := later != nil && (certain || leadingComma)
		wins := hosts == nil || repeats
		if splits && wins {
			own, hosts = text[:end], later // a later split wins if the path is repeated after it: in a/x,y,b/x,y the path is "x,y", not "x"
		}
	}
	return own, hosts
}

// readHosts returns the hosts in list, or nil if list contains anything else. The result certain is
// true if at least one is surely a host: it has a scheme, is followed by path or by parameters, or
// looks like one of u.Hosts.
func (u *URL) readHosts(list, path string) (hosts []string, certain bool) {
	const repeated = "\x00" // a placeholder for path, which may itself contain separators. No URL contains a NUL
	bare := regexp.MustCompile(`([`+separators+`])[\w+-]+://`).ReplaceAllString(list, "$1")
	certain = bare != list
	if path != "" {
		bare = strings.ReplaceAll(bare, "/"+path, "/"+repeated)
	}
	for item := range strings.FieldsFuncSeq(bare, func(r rune) bool { return strings.ContainsRune(separators, r) }) {
		item, query, _ := strings.Cut(item, "?")
		host, after, _ := strings.Cut(item, "/")
		h, err := parseHost(host, 0)
		if err != nil || h.Name == "" {
			return nil, false
		}
		hosts = append(hosts, host)
		certain = certain || strings.Trim(after, "/") == repeated || strings.Contains(query, "=") || u.looksLikeHost(h)
	}
	return hosts, certain
}

// looksLikeHost reports whether h is an address, or resembles one of u.Hosts, as etcd2 resembles
// etcd1, and b.example.com resembles a.example.com.
func (u *URL) looksLikeHost(h Host) bool {
	if h.Port >= 1024 || h.Name == "localhost" || net.ParseIP(h.Name) != nil {
		return true
	}
	letters := func(name string) string {
		return strings.Join(strings.FieldsFunc(name, func(r rune) bool { return '0' <= r && r <= '9' }), "")
	}
	_, domain, _ := strings.Cut(h.Name, ".")
	return slices.ContainsFunc(u.Hosts, func(first Host) bool {
		if net.ParseIP(first.Name) != nil {
			return first.Port == h.Port
		}

		sameDomain := domain != "" && strings.HasSuffix(first.Name, "."+domain)
		similar := letters(first.Name) == letters(h.Name) || sameDomain
		sibling := similar && first.Name != h.Name
		return first.Port == h.Port || sibling
	})
}

// escapeLateHosts percent-encodes the separators in text, a path or a parameter's value, if Parse
// would otherwise mistake it for a list of hosts.
func (u *URL) escapeLateHosts(text, path string) string {
	if _, later := u.lateHosts(text, path); later == nil || len(u.Hosts) == 0 {
		return text
	}
	return percent.Encode(text, separators)
}

// oneList returns a single URL that lists the hosts of all urls, or "" if they differ in more than
// their hosts.
func oneList(urls []*URL) string {
	all := *urls[0]
	all.Hosts = nil
	for _, u := range urls {
		moved := *u
		moved.Hosts = urls[0].Hosts
		if !u.Kind().Several || moved.String() != urls[0].String() {
			return ""
		}
		all.Hosts = append(all.Hosts, u.Hosts...)
	}
	return all.String()
}
