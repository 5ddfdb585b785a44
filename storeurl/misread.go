package storeurl

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pawlock/pawl/internal/percent"
)

// This file rejects a URL that is valid, but probably names other locks than its author meant. pawl
// can't correct such a URL, because the clients that share it must keep their locks. Each error
// therefore gives both the correct form and an escaped one, which names the same locks as before.

const allAtOnce = "Clients with the two forms might not exclude each other, so stop all of them to correct it"

var (
	errSecondQuery = errors.New("has a second ?, which hides the setting after it: write & between parameters. To keep today's locks, or if the ? belongs to the value, write it as %3F. " + allAtOnce)
	errLocalQuery  = errors.New("it takes no parameters, so they would be part of the path: remove them. To keep today's locks, write the ? as %3F. " + allAtOnce)
	errLateHosts   = errors.New("it has a comma, semicolon or space after its hosts: list all hosts first, as in a,b/path?name=value&name=value. To keep today's locks, or if it belongs to a name, write it as %2C, %3B or %20. " + allAtOnce)
	errUnexpanded  = errors.New("its path is relative, or has a variable, a second URL or :memory: in it: write one full absolute path, or mem://. To keep today's locks, write its . ~ $ or : as %2E, %7E, %24 or %3A. " + allAtOnce)
	errNameComment = errors.New("what looks like a comment would be part of the store's name: remove it. To keep today's locks, write the # as %23. " + allAtOnce)
)

// refuseMisread returns an error if u, which was parsed from rest, has a comment, parameters or a variable
// in its name, or a prefix without a separator.
func (u *URL) refuseMisread(rest string) error {
	switch {
	case u.Kind().Local && hasQuery(rest):
		return errLocalQuery
	case hasComment(rest) && hasComment(percent.Decode(u.String())): // the second part is false for a password
		return errNameComment
	case u.Kind().Local && escapeUnexpanded(rest) != rest:
		return errUnexpanded
	}

	afterUser := rest[strings.LastIndexByte(rest, '@')+1:]
	path, _, _ := strings.Cut(afterUser, "?")
	if u.Kind().Prefix && u.Path != "" && endsInWord(path) {
		return fmt.Errorf("its path is a key prefix, and needs a separator at its end: write %s/. To keep today's locks, write %s. %s",
			percent.Encode("/"+u.Path, "%?@"), u.escapedPath(), allAtOnce)
	}
	return nil
}

// escapedPath returns the path of u in a form that refuseMisread accepts.
func (u *URL) escapedPath() string {
	path := strings.NewReplacer(" #", " %23", "\t#", "\t%23").Replace(u.RawPath)
	if len(u.Hosts) > 0 {
		path = strings.NewReplacer(",", "%2C", ";", "%3B", " ", "%20", "\t", "%09").Replace(path)
	}
	switch {
	case u.Kind().Local:
		return escapeUnexpanded(path)
	case u.Kind().Prefix && endsInWord(path):
		_, size := utf8.DecodeLastRuneInString(path)
		last := path[len(path)-size:]
		return path[:len(path)-size] + percent.Encode(last, last)
	}
	return path
}

// unexpanded matches the parts of a local path that its author probably did not mean literally.
const unexpanded = `://|^(localhost)?/(:memory:$|\.\.?/|~/|\$)|\$\{`

func escapeUnexpanded(path string) string {
	if !strings.ContainsAny(path, ":~$") && !strings.Contains(path, "./") {
		return path // the usual case compiles no regular expression
	}
	return regexp.MustCompile(unexpanded).ReplaceAllStringFunc(path, func(part string) string { return percent.Encode(part, ":.~$") })
}

// refuseLateHosts returns an error if path or a name in query has a separator. The list of hosts ends at
// the first slash or question mark. In etcd://a/app,b/app the host b would therefore become part of the
// key prefix, and a client with etcd://b/app,a/app would get another prefix.
func (u *URL) refuseLateHosts(path, query string) error {
	if strings.ContainsAny(path, ",; \t") && !hasComment(path) {
		return errLateHosts
	}
	for item := range strings.SplitSeq(query, "&") {
		if name, value, _ := strings.Cut(item, "="); u.isName(name) && strings.ContainsAny(value, ",;") {
			return errLateHosts
		}
	}
	return nil
}

// isName reports whether the named parameter takes free text that is not secret.
func (u *URL) isName(parameter string) bool {
	p, _ := u.opener.parameter(parameter)
	return p.Name != "" && p.Read == nil && !p.Secret
}

func hasComment(s string) bool { return strings.Contains(s, " #") || strings.Contains(s, "\t#") }

func hasQuery(s string) bool {
	_, query, _ := strings.Cut(s, "?")
	return strings.Contains(query, "=")
}

// endsInWord reports whether s ends in a letter or digit that is not part of a percent escape.
func endsInWord(s string) bool {
	last, _ := utf8.DecodeLastRuneInString(s)
	tail := s[max(0, len(s)-3):]
	escaped := percent.Decode(tail) != tail
	return (unicode.IsLetter(last) || unicode.IsDigit(last)) && !escaped
}

const (
	appendedParameter = `\?([\w.-]+)=`
	// serverSetting matches the usual names that only [Opener.Other] knows, such as sslmode and search_path.
	serverSetting = `^(ssl[a-z]*|options|host|port|dbname|[a-z]{2,}(_[a-z]{2,})+)$`
)

// swallowsParameter reports whether item, a name=value that is still percent-encoded, contains a
// further ?name=value. That happens if a script appends to a URL that already has parameters.
//
// A secret may contain ? and = by chance, so there only the name of a parameter counts.
func (o *Opener) swallowsParameter(item string, secret bool) bool {
	if !strings.Contains(item, "?") {
		return false
	}
	for _, match := range regexp.MustCompile(appendedParameter).FindAllStringSubmatch(item, -1) {
		if !secret || o.isParameterName(match[1]) {
			return true
		}
	}
	return false
}

func (o *Opener) isParameterName(name string) bool {
	if p, _ := o.parameter(name); p.Name != "" {
		return true
	}
	return o.Other != nil && regexp.MustCompile(serverSetting).MatchString(name)
}
