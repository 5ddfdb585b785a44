package users

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/internal/textfile"
)

const (
	maxFile  = 16 << 20
	minToken = 20
)

// A line is one NAME:VALUE entry of a file. The name and the value keep any spaces around the colon.
type line struct {
	number      int
	name, value string
}

// readLines returns the lines of file that are neither empty nor a comment.
func readLines(file string) ([]line, error) {
	text, err := textfile.Read(file, maxFile)
	if err != nil {
		return nil, err
	}
	var lines []line
	for i, s := range strings.Split(text, "\n") {
		if s = strings.TrimSpace(s); s != "" && s[0] != '#' {
			name, value, _ := strings.Cut(s, ":")
			lines = append(lines, line{i + 1, name, value})
		}
	}
	if lines == nil {
		return nil, errors.New("it lists no users")
	}
	return lines, nil
}

// lineError returns the error for a rejected line. If that is part of appended UTF-16, it names
// the line where the UTF-16 starts.
func lineError(lines []line, at line, err error) error {
	hasNUL := func(l line) bool { return strings.Contains(l.name+l.value, "\x00") }
	if hasNUL(at) {
		return textfile.UTF16Error(lines[slices.IndexFunc(lines, hasNUL)].number)
	}
	return fmt.Errorf("line %d %w", at.number, err)
}

// A secret is a user's credential: a password hash, or a token.
type secret struct {
	hash   []byte   // the password's bcrypt hash
	tokens []string // digests of the token's accepted forms: exactly as written and, if usable, trimmed (see addUser)
}

// readUsers reads the --users file. Each line has a name, a colon, and either a password hash, as
// htpasswd -B writes it, or a token. Its errors never contain a secret.
func (l *Login) readUsers() error {
	lines, err := readLines(l.config.File)
	if err != nil {
		return err
	}
	l.users, l.bearer = map[string]secret{}, map[string]string{}
	spellings := map[string]int{}
	for _, at := range lines {
		spellings[strings.TrimSpace(at.name)]++
	}
	for _, at := range lines {
		// Trim the spaces around the name, with two exceptions: another line has the same name apart from
		// its spaces, or --operators lists the name with its spaces.
		if name := strings.TrimSpace(at.name); spellings[name] == 1 && !slices.Contains(l.config.Operators, at.name) {
			at.name = name
		}
		if err := l.addUser(at); err != nil {
			return lineError(lines, at, err)
		}
	}
	return nil
}

// addUser adds the user that a line of the --users file defines. A token may itself contain spaces and
// #, so a client can log in with the whole text after the colon. The client can also use that text
// without its surrounding spaces and trailing comment, if what remains is long enough for a token.
func (l *Login) addUser(at line) error {
	clean := strings.TrimSpace(at.value)
	if words := strings.Fields(clean); len(words) > 1 && words[1][0] == '#' {
		clean = words[0]
	}
	_, notHash := bcrypt.Cost([]byte(clean))
	switch {
	case at.name == "" || clean == "":
		return errors.New("is not NAME:HASH or NAME:TOKEN")
	case l.has(at.name):
		return errors.New("repeats a user name")
	case notHash == nil:
		l.decoy = []byte(clean)
		l.users[at.name] = secret{hash: l.decoy}
		return nil
	case otherHash(at.value):
		return errors.New("has a hash that is not bcrypt: create one with htpasswd -B")
	case len(at.value) < minToken:
		return errors.New("has a token that is easy to guess: generate one with openssl rand -hex 20")
	}
	exact := l.digest(at.value)
	tokens := []string{exact}
	usable := len(clean) >= minToken && !otherHash(clean) && clean[0] != '#'
	if usable && clean != at.value {
		tokens = append(tokens, l.digest(clean))
	}
	worksOnlyAsWritten := !usable && clean != at.value
	if worksOnlyAsWritten || strings.ContainsFunc(clean, unicode.IsSpace) {
		l.warn(at, "has spaces or a comment that count as part of its token: generate a token with openssl rand -hex 20, and put roles in --rights")
	} else if input.Unquote(clean) != clean || strings.Contains(clean, ":") {
		l.warn(at, "has quotes or a second colon that count as part of its token: remove them, and put roles in --rights")
	}
	l.users[at.name] = secret{tokens: tokens}
	for _, token := range tokens {
		taken := l.bearer[token] != ""
		if taken {
			l.warn(at, "has the same token as another user: give each user their own")
		}
		if !taken || token == exact {
			l.bearer[token] = at.name
		}
	}
	return nil
}

// otherHash reports whether s begins like one of the hash formats of htpasswd.
func otherHash(s string) bool { return s[0] == '$' || s[0] == '{' }

func (l *Login) warn(at line, text string) {
	l.Warnings = append(l.Warnings, fmt.Sprintf("line %d of --users %s", at.number, text))
}
