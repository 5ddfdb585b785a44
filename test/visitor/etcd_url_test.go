package visitor_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pawl refuses an etcd prefix that ends in a letter or digit. cli.md repeats the help, which is therefore
// checked too.
func TestEveryEtcdPrefixInTheDocumentsEndsWithASlash(t *testing.T) {
	withPrefix := regexp.MustCompile("etcds?://[^/\\s`]+/[\\w/-]*")

	repo := clone(t)
	found := 0
	err := filepath.WalkDir(repo, func(name string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".md" || filepath.Base(name) == "CHANGELOG.md" { // its upgrade steps show refused URLs
			return err
		}

		text := read(t, "", name)
		for _, url := range withPrefix.FindAllString(text, -1) {
			found++
			if !strings.HasSuffix(url, "/") {
				t.Errorf("%s: got %s, want a slash after the prefix", strings.TrimPrefix(name, repo+"/"), url)
			}
		}
		return nil
	})
	if err != nil || found == 0 {
		t.Errorf("got %d URLs and the error %v, want some URLs", found, err)
	}
}
