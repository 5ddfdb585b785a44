package visitor_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A trailing slash is part of etcd's key prefix, so a reader who copies one URL with it and another
// without it gets two locks. cli.md repeats the help, which is therefore checked too.
func TestEveryEtcdPrefixInTheDocumentsEndsWithASlash(t *testing.T) {
	const warning = "`etcd://host/app` and `etcd://host/app/` don't exclude each other"
	withPrefix := regexp.MustCompile("etcds?://[^/\\s`]+/[\\w/-]*")

	repo := clone(t)
	found := 0
	err := filepath.WalkDir(repo, func(name string, _ os.DirEntry, err error) error {
		if err != nil || filepath.Ext(name) != ".md" {
			return err
		}

		text := strings.ReplaceAll(read(t, "", name), warning, "")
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
