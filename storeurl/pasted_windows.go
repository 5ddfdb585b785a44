package storeurl

import (
	"fmt"
	"regexp"
	"strings"
)

// windowsPath returns an error with advice if text is a path and an opener takes paths.
func windowsPath(text string, openers []Opener) error {
	isPath := regexp.MustCompile(`^([A-Za-z]:[\\/]|[\\/.~]|[^:="']+\\)`).MatchString(text)
	for _, o := range openers {
		for _, s := range o.Schemes {
			_, name, takesPath := strings.Cut(s.Form, ":///")
			if !s.Local || !takesPath {
				continue
			}
			if isPath || strings.HasPrefix(text, s.Name+":") {
				return fmt.Errorf("for a path write %s:///C:/%s, with the letter of a local drive and the full path", s.Name, name)
			}
		}
	}
	return nil
}
