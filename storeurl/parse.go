package storeurl

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/pawlock/pawl/internal/percent"
)

var (
	errSlashes = errors.New("a scheme is followed by ://")
	errLateAt  = errors.New("it has an @ after the first /: write a / in a user name or password as %2F, and an @ in a path or a parameter as %40")
	errHost    = errors.New("its host is neither a name nor an IP address (an IPv6 address stands in brackets)")
	errPort    = errors.New("its port is not a number from 1 to 65535 (write a / in a password as %2F)")
	errKeyPair = errors.New("a client's certificate and its key go together: cert=FILE&key=FILE")
	errPath    = errors.New("it needs an absolute path after the ://")
	errNUL     = errors.New("it has a NUL character")
)

// Parse takes url apart, with the first opener that knows its scheme. It drops blanks and
// quotes around url, and jdbc: before it. It refuses more than 64 KiB.
func Parse(url string, openers ...Opener) (*URL, error) {
	if len(url) > 64<<10 {
		return nil, errors.New("it is longer than the limit of 64 KiB")
	}
	url = strings.TrimPrefix(trim(url), "jdbc:")
	known := false
	for _, o := range openers {
		text := url
		if o.Rewrite != nil {
			text = o.Rewrite(text)
		}
		written, rest, _ := strings.Cut(text, ":")
		name := strings.ToLower(written)
		name = cmp.Or(o.Aliases[name], name)
		if _, ok := o.scheme(name); !ok {
			continue
		}
		rest, ok := strings.CutPrefix(rest, "//")
		if !ok {
			known = true
			continue // it may be the name of a user, in a form of another opener
		}
		u := &URL{Scheme: name, opener: o}
		if err := u.parse(rest, written); err != nil {
			return nil, err
		}
		return u, nil
	}
	if known {
		return nil, fmt.Errorf("%w%s", errSlashes, suggest(url, openers))
	}
	var names []string
	for _, o := range openers {
		for _, s := range o.Schemes {
			names = append(names, strings.Fields(s.Name+" "+s.TLSName)...)
		}
	}
	if url == "" {
		return nil, fmt.Errorf("it is empty: give a URL with one of the schemes %s", strings.Join(names, ", "))
	}
	return nil, fmt.Errorf("its scheme is not one of %s%s", strings.Join(names, ", "), suggest(url, openers))
}

// Join makes a quorum of the servers that urls name. Of one URL it returns that one.
func Join(urls []*URL) (*URL, error) {
	if len(urls) == 1 {
		return urls[0], nil
	}
	if len(urls) == 0 || urls[0].opener.Join == nil {
		return nil, errors.New("several URLs are the nodes of a quorum, which this store can't be part of: give one URL")
	}
	return urls[0].opener.Join(urls)
}

// trim drops what an editor or a file of variables leaves around a URL.
func trim(s string) string {
	blank := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	s = strings.TrimFunc(s, blank)
	for _, q := range [][2]string{{`"`, `"`}, {"'", "'"}, {"`", "`"}, {"“", "”"}, {"<", ">"}} {
		if inner, ok := strings.CutPrefix(s, q[0]); ok && strings.HasSuffix(inner, q[1]) {
			return strings.TrimFunc(strings.TrimSuffix(inner, q[1]), blank)
		}
	}
	return s
}

// suggest returns advice for an address with the usual port of a store, or for a path.
func suggest(text string, openers []Opener) string {
	first, _, more := strings.Cut(text, ",")
	_, address, _ := strings.Cut(first, "://")
	h, err := parseHost(cmp.Or(address, first), 0)
	for _, o := range openers {
		for _, s := range o.Schemes {
			switch {
			case s.Local && strings.HasPrefix(text, "/") && strings.Contains(s.Form, ":///"):
				return "; for a path write " + s.Form
			case err != nil || h.Port == 0 || h.Port != s.Port:
			case more || address != "":
				return "; for that port write " + s.Form + " (" + s.Help + ")"
			default:
				return "; write " + s.Name + "://" + h.String()
			}
		}
	}
	return ""
}

// parse takes apart what follows the slashes. The scheme is as it was written.
func (u *URL) parse(rest, scheme string) (err error) {
	kind := u.Kind()
	switch {
	case strings.ContainsRune(rest, 0):
		return errNUL
	case kind.Local && strings.ContainsAny(rest, "\r\n"):
		return errors.New("it has several lines: give one")
	case kind.Local:
		u.RawPath, u.Path = rest, percent.Decode(rest)
	case kind.Port == 0:
		err = u.parseSocket(rest)
	default:
		err = u.parseServers(rest, scheme)
	}
	switch {
	case err != nil:
		return err
	case len(u.Hosts) == 0 && strings.ContainsRune(u.Path, 0):
		return errNUL
	case (u.TLS.Cert == "") != (u.TLS.Key == ""):
		return errKeyPair
	case u.TLS != (TLS{}) && kind.TLSName != "" && !u.Secure():
		return fmt.Errorf("it has a parameter for TLS, but its scheme has no TLS: write %s://", kind.TLSName)
	case u.opener.Clean != nil:
		return u.opener.Clean(u)
	}
	return nil
}

func (u *URL) parseSocket(rest string) error {
	slash := strings.IndexByte(rest, '/')
	if slash < 0 || u.cutUser(rest[:slash]) != "" {
		return errPath // either a host, which a socket has not, or a password cut by its /
	}
	if slash > 0 && strings.ContainsRune(rest[slash:], '@') {
		return errLateAt // the @ before the path may be one of the password's
	}
	path, query, _ := strings.Cut(rest[slash:], "?")
	u.Path = percent.Decode(path)
	u.RawPath = percent.Encode(u.Path, "%?")
	return u.parseQuery(query)
}

func (u *URL) parseServers(rest, scheme string) error {
	// In a list, each host may repeat the scheme and the user of the first.
	authority, _, _ := strings.Cut(rest, "/")
	user := authority[:strings.LastIndexByte(authority, '@')+1]
	if again := scheme + "://" + user; strings.HasSuffix(authority, scheme+":") {
		rest = strings.NewReplacer(","+again, ",", ", "+again, ",").Replace(rest)
	}
	authority, path, _ := strings.Cut(rest, "/")
	if strings.ContainsRune(path, '@') {
		return errLateAt // a raw / in a password: what looks like the host is a part of it
	}
	if _, query, _ := strings.Cut(user, "?"); strings.Contains(query, "password=") {
		return errors.New("it has an @ in a parameter: write it as %40")
	}
	rest, query, _ := strings.Cut(u.cutUser(authority)+rest[len(authority):], "?")
	hosts, path, _ := strings.Cut(rest, "/")
	if err := u.parseHosts(hosts); err != nil {
		return err
	}
	u.RawPath, u.Path = rest[len(hosts):], percent.Decode(path)
	return u.parseQuery(query)
}

// cutUser takes the user information off authority and returns the rest.
func (u *URL) cutUser(authority string) string {
	at := strings.LastIndexByte(authority, '@')
	if at < 0 {
		return authority
	}
	user, password, has := strings.Cut(authority[:at], ":")
	u.User, u.Password, u.HasPassword = percent.Decode(user), percent.Decode(password), has
	return authority[at+1:]
}

// parseQuery takes the parameters apart. Each stands once.
func (u *URL) parseQuery(query string) error {
	seen := make(map[string]bool)
	secret := false // the text after a password may be the rest of it, after a raw &
	for item := range strings.SplitSeq(query, "&") {
		if item == "" {
			continue
		}
		name, value, ok := strings.Cut(item, "=")
		name, value = percent.Decode(name), percent.Decode(value)
		err := errors.New("stands twice: give it once")
		if !seen[name] {
			err = u.parseParameter(name, value)
		}
		switch {
		case err == nil:
		case secret:
			return fmt.Errorf("a parameter after a user or password %w (write a & in a password as %%26)", err)
		case !ok:
			return fmt.Errorf("a parameter %w", err)
		default:
			return fmt.Errorf("its parameter %.40q %w", name, err)
		}
		p, _ := u.opener.parameter(name)
		seen[name], secret = true, secret || p.Secret
	}
	return nil
}

func (u *URL) parseParameter(name, value string) error {
	p, _ := u.opener.parameter(name)
	switch {
	case name == "" || value == "":
		return errors.New("is not complete: write name=value")
	case strings.ContainsRune(name+value, 0):
		return errors.New("has a NUL character")
	case p.Read != nil:
		return p.Read(u, value)
	case p.Name != "":
		u.Set(name, value)
		return nil
	case u.opener.Other != nil:
		return u.opener.Other(u, name, value)
	}
	return fmt.Errorf("is not one that %s:// takes: leave it out, or see pawl help stores", u.Scheme)
}
