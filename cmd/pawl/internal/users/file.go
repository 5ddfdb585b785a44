package users

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/bcrypt"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
	"github.com/pawlock/pawl/serve"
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
	text, err := input.ReadText(file, maxFile)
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

// wrap returns the error for l, which was rejected with err.
func (l line) wrap(err error) error {
	if strings.Contains(l.name+l.value, "\x00") { // an editor may not show them
		err = errors.New("has NUL bytes: save the file as UTF-8")
	}
	return fmt.Errorf("line %d %w", l.number, err)
}

// A secret is a user's credential: a password hash, or a token. With neither, the user has no login.
type secret struct {
	line   int      // its number in the file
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
			return at.wrap(err)
		}
	}
	l.assignTokens()
	return nil
}

// assignTokens lets each user log in with a token, unless another user has it too. Either could then
// act as the other, so neither gets a login.
func (l *Login) assignTokens() {
	owners := map[string]int{}
	for _, s := range l.users {
		for _, token := range s.tokens {
			owners[token]++
		}
	}

	byLine := func(a, b string) int { return l.users[a].line - l.users[b].line }
	for _, name := range slices.SortedFunc(maps.Keys(l.users), byLine) {
		s := l.users[name]
		if slices.ContainsFunc(s.tokens, func(token string) bool { return owners[token] > 1 }) {
			l.refuse(line{number: s.line, name: name}, "has the same token as another user", "give each user their own")
			continue
		}
		for _, token := range s.tokens {
			l.bearer[token] = name
		}
	}
}

// refuse gives the user of a line no login. The user stays known, so that --operators and --rights may
// still name it, and the other users can log in.
func (l *Login) refuse(at line, why, cure string) {
	l.users[at.name] = secret{line: at.number}
	l.warn(at, why+", so it gives no login: "+cure)
}

// hasRole reports whether a role follows the secret in value, the text after a user's name. Prefixes may
// follow the role, as in the --rights file.
func hasRole(value string) bool {
	words := strings.FieldsFunc(value, func(r rune) bool { return unicode.IsSpace(r) || r == ':' || r == ',' })
	if comment := slices.IndexFunc(words, func(word string) bool { return word[0] == '#' }); comment > 0 {
		words = words[:comment]
	}
	if len(words) < 2 {
		return false
	}
	afterSecret := len(words[0]) >= minToken && isRole(words[1])
	return afterSecret || isRole(words[len(words)-1])
}

func isRole(word string) bool {
	return slices.ContainsFunc([]serve.Role{serve.Viewer, serve.Locker, serve.Operator}, func(role serve.Role) bool {
		return strings.EqualFold(word, role.String())
	})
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
	case hasRole(at.value):
		l.refuse(at, "has a role, which this file can't enforce", "remove the role, and put it in --rights")
		return nil
	case notHash == nil:
		l.decoy = []byte(clean)
		l.users[at.name] = secret{line: at.number, hash: l.decoy}
		return nil
	case otherHash(at.value):
		return errors.New("has a hash that is not bcrypt: create one with htpasswd -B")
	case len(at.value) < minToken:
		return errors.New("has a token that is easy to guess: generate one with openssl rand -hex 20")
	}
	tokens := []string{l.digest(at.value)}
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
	l.users[at.name] = secret{line: at.number, tokens: tokens}
	return nil
}

// otherHash reports whether s begins like one of the hash formats of htpasswd.
func otherHash(s string) bool { return s[0] == '$' || s[0] == '{' }

func (l *Login) warn(at line, text string) {
	l.Warnings = append(l.Warnings, fmt.Sprintf("line %d of --users %s", at.number, text))
}
