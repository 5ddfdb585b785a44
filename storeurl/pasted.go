package storeurl

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// These regular expressions match text that people paste along with a URL, or instead of one. They
// are compiled only when they are used, so that they don't slow down every program's startup.
const (
	assignment = `^(?:export +)?[A-Z_]*UR[LI][A-Z_]* *= *(["']?[\w+:-]+://)`
	comment    = `\s#\s`
	variable   = `\$[{(]|\{\{|(^|://|@)\$[A-Z_]|<[\w-]+>`
	command    = `^[\w-]+:?\s.*://`
	pairs      = `^(\w+:)?[\w ]+=`
	port       = `:(\d+)($|[,;/?])`
	stray      = `(?i)[;,&?\s]\w*(password|passwd|pwd)\s*=`
)

// trim removes the whitespace, invisible characters and quotes that an editor or an environment
// file leaves around a URL.
func trim(s string) string {
	blank := func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) }
	s = strings.TrimFunc(s, blank)
	for _, q := range [][2]string{{`"`, `"`}, {"'", "'"}, {"`", "`"}, {"“", "”"}, {"‘", "’"}, {"<", ">"}} {
		if inner, ok := strings.CutPrefix(s, q[0]); ok && strings.HasSuffix(inner, q[1]) {
			return strings.TrimFunc(strings.TrimSuffix(inner, q[1]), blank)
		}
	}
	return s
}

// hasPassword reports whether a path or a parameter's value contains a password in another client's
// syntax, as in /db;user=app;password=secret. Error messages show paths and values, so they would
// reveal it.
func hasPassword(s string) bool {
	return strings.Contains(s, "=") && regexp.MustCompile(stray).MatchString(s)
}

// notAURL returns an error with advice for text that no opener accepts. The argument known is true
// if the text begins with a known scheme, but lacks the slashes after it.
func notAURL(text string, known bool, openers []Opener) error {
	if err := windowsPath(text, openers); err != nil {
		return err
	}
	var names []string
	for _, o := range openers {
		for _, s := range o.Schemes {
			names = append(names, strings.Fields(s.Name+" "+s.TLSName)...)
		}
	}
	schemes := strings.Join(names, ", ")
	switch {
	case text == "":
		return fmt.Errorf("it is empty: give a URL with one of the schemes %s", schemes)
	case strings.ContainsAny(text[:1], `"'`):
		return errors.New("it has an unmatched opening quote: give only the URL")
	case regexp.MustCompile(command).MatchString(text):
		return errors.New("it has words before the scheme: give only the URL")
	case regexp.MustCompile(pairs).MatchString(text):
		return fmt.Errorf("its name=value pairs lack host=, or are in a form that pawl does not read: write SCHEME://user:password@host/database, with one of %s", schemes)
	case known:
		return fmt.Errorf("%w%s", errSlashes, suggest(text, openers))
	case !strings.Contains(text, "://"):
		advice := cmp.Or(suggest(text, openers), "; put your store's scheme before the address"+schemeExample(openers)+". The schemes are "+schemes)
		return errors.New("it does not start with SCHEME://" + advice)
	}
	return fmt.Errorf("its scheme is not one of %s%s", schemes, suggest(text, openers))
}

// schemeExample returns an example URL for an error message. It uses the first scheme that has a
// default port.
func schemeExample(openers []Opener) string {
	for _, o := range openers {
		for _, s := range o.Schemes {
			if s.Port != 0 {
				return ", as in " + s.Name + "://HOST:PORT"
			}
		}
	}
	return ""
}

// suggest returns advice on what to write if text is a file path, or an address with the default
// port of a known store.
func suggest(text string, openers []Opener) string {
	number := regexp.MustCompile(port).FindStringSubmatch(text[strings.LastIndexByte(text, '@')+1:])
	for _, o := range openers {
		for _, s := range o.Schemes {
			if s.Local && strings.Contains(s.Form, ":///") && (strings.ContainsAny(text[:1], "/.~") || strings.HasPrefix(text, s.Name+":")) {
				return "; for a path write " + s.Form + ", with the full absolute path"
			}
			if number == nil || s.Port == 0 || number[1] != strconv.Itoa(s.Port) {
				continue
			}
			if h, err := parseHost(text, 0); err == nil {
				return "; write " + s.Name + "://" + h.String()
			}
			return "; for that port write " + s.Form + " (" + s.Help + ")"
		}
	}
	if scheme, _, _ := strings.Cut(strings.ToLower(text), "://"); scheme == "http" || scheme == "https" {
		for _, o := range openers {
			if p, _ := o.parameter("endpoint"); p.Name != "" && len(o.Schemes) > 0 && o.Schemes[0].Named {
				return "; if that is a pawl serve, give the URL of its store instead; for a bucket write " + o.Schemes[0].Form + ", and add ?endpoint=" + scheme + "://HOST:PORT if it is not on AWS"
			}
		}
	}
	return unexpanded(text)
}

// unexpanded returns advice if text contains an unexpanded variable or a placeholder, such as
// ${NAME}.
func unexpanded(text string) string {
	if !regexp.MustCompile(variable).MatchString(text) {
		return ""
	}
	return "; it seems to contain a variable or a placeholder: replace that with its value"
}
