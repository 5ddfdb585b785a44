package users

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pawlock/pawl/serve"
)

// rights are a user's role, and the key prefixes to which it applies.
type rights struct {
	role     serve.Role
	prefixes []string
	line     int
}

// others is the name in the --rights file that matches all users who have no line of their own.
const others = "*"

// readRights reads lines of the form NAME: ROLE PREFIX...
func (l *Login) readRights() error {
	lines, err := readLines(l.config.Rights)
	if err != nil {
		return err
	}
	l.rights = map[string]rights{}
	for _, at := range lines {
		name := strings.TrimSpace(at.name)
		r, err := parseRights(at.value)
		switch {
		case name == "":
			err = errNoRights
		case l.rights[name].line != 0:
			err = errors.New("repeats a user name: put all of the user's prefixes on one line")
		}
		if err != nil {
			return at.wrap(err)
		}
		r.line = at.number
		l.rights[name] = r
	}
	return nil
}

var errNoRights = errors.New("is not NAME: ROLE PREFIX..., where ROLE is viewer, locker or operator")

func parseRights(text string) (rights, error) {
	words, err := split(text)
	if err != nil {
		return rights{}, err
	}
	if len(words) == 1 {
		words = append(words, "") // a role without prefixes gets the empty prefix, which matches all keys
	}
	for _, role := range []serve.Role{serve.Viewer, serve.Locker, serve.Operator} {
		if len(words) > 0 && strings.EqualFold(words[0], role.String()) {
			return rights{role: role, prefixes: words[1:]}, nil
		}
	}
	return rights{}, errNoRights
}

// split splits text into words, up to a comment. A word may be in double quotes.
func split(text string) (words []string, err error) {
	if !utf8.ValidString(text) {
		return nil, errors.New("is not UTF-8: convert the file")
	}
	for {
		if text = strings.TrimSpace(text); text == "" || text[0] == '#' {
			return words, nil
		}
		word := text
		if end := strings.IndexFunc(text, unicode.IsSpace); end >= 0 {
			word = text[:end]
		}
		size := len(word)
		if quoted, err := strconv.QuotedPrefix(text); err == nil && text[0] == '"' {
			word, _ = strconv.Unquote(quoted)
			size = len(quoted)
		} else if strings.ContainsAny(word, `*,"'`) {
			return nil, errors.New(`has a *, a comma or a stray quote: write prefixes as billing/ invoice/, and double-quote a prefix that contains these characters`)
		}
		if word == "" {
			return nil, errors.New("has an empty prefix: for all keys, write the role alone")
		}
		words, text = append(words, word), text[size:]
	}
}

func (l *Login) rightsOf(user string) rights {
	switch own, listed := l.rights[user]; {
	case listed:
		return own
	case l.rights != nil:
		return l.rights[others]
	case l.config.Operators != nil && !slices.Contains(l.config.Operators, user):
		return rights{role: serve.Viewer, prefixes: []string{""}}
	}
	return rights{role: serve.Operator, prefixes: []string{""}}
}

// Prefixes returns the prefixes of the keys that user may access.
func (l *Login) Prefixes(user string) []string { return l.rightsOf(user).prefixes }

// Mismatch returns an error if --operators or --rights names an unknown user, or if a user has no
// role. Either may be a typo. During a reload, the caller must apply the new files despite this error.
// Otherwise a user who was removed from the --users file would keep access.
func (l *Login) Mismatch() error {
	if l.config.Header == "" { // a proxy may name users who are not in the file
		for _, name := range l.config.Operators {
			if name != "" && !l.has(name) {
				return fmt.Errorf("--users %q has no user %q: add the user, or correct --operators", l.config.File, name)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(l.rights)) {
			if name != others && !l.has(name) {
				return fmt.Errorf("--users %q has no user %q: add the user, or correct line %d of --rights", l.config.File, name, l.rights[name].line)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(l.users)) {
		if l.rightsOf(name).role == serve.None {
			return fmt.Errorf("the user %q has no role: add a line to --rights %q, or remove the user", name, l.config.Rights)
		}
	}
	return nil
}
