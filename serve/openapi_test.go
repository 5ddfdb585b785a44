package serve

import (
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/pawlock/pawl/memory"
)

// Each path of the API stands in openapi.yaml, and no other. A test in test/serve compares
// the answers.
func TestThePathsAreDescribed(t *testing.T) {
	h, err := New(memory.New(nil), &Options{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(h.routes)), func(path string) bool {
		return path == "/" || path == "/openapi.yaml" || path == "/metrics" // not for programs that use locks
	})
	want = append([]string{"/healthz", "/readyz", terraformPath + "{name}"}, want...)
	var got []string
	for _, m := range regexp.MustCompile(`(?m)^  (/\S+):$`).FindAllSubmatch(openAPI, -1) {
		got = append(got, string(m[1]))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("got the paths %v, want %v", got, want)
	}
}
