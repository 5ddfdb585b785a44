package main

import (
	"regexp"
	"testing"
)

func TestAllPartsHaveOneVersion(t *testing.T) {
	t.Parallel()
	for name, pattern := range map[string]string{
		"CHANGELOG.md":                   `^## (\d.*)`,
		"clients/python/pyproject.toml":  `^version = "(.*)"`,
		"clients/node/package.json":      `"version": "(.*)"`,
		"clients/node/package-lock.json": `"version": "(.*)"`,
		"docs/reference/python.md":       `pawlock-([\d.]*\d)`,
		"docs/start/node.md":             `pawlock-([\d.]*\d)`,
	} {
		if got := regexp.MustCompile("(?m)" + pattern).FindStringSubmatch(read(t, "../../"+name)); got == nil || got[1] != version {
			t.Errorf("%s: got %q, want the version %s", name, got, version)
		}
	}
	if got := says(t, "version"); !regexp.MustCompile(`^pawl ` + regexp.QuoteMeta(version) + ` \(`).MatchString(got) {
		t.Errorf("got %q, want the version %s", got, version)
	}
}
