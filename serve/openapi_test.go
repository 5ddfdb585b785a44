package serve

import (
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
)

// openapi.yaml must list exactly the paths of the API. A test in test/serve checks the responses
// against it.
func TestThePathsAreDescribed(t *testing.T) {
	h, err := New(memory.New(nil), &Options{Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(h.routes)), func(path string) bool {
		return path == "/" || path == "/openapi.yaml" || path == "/metrics" // not part of the locking API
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

func TestTheDescriptionHasTheLimitsAndTheEvents(t *testing.T) {
	for name, want := range map[string]string{
		"shortest TTL":       fmt.Sprintf(`ttl_ms: .* rejects less than %d,`, minTTL.Milliseconds()),
		"longest label":      fmt.Sprintf(`label: .* at most %d bytes`, driver.MaxLabel),
		"locks event":        "A\\s+`locks` event",
		"problem event":      "A\\s+`problem` event",
		"same event":         "A\\s+`same` event",
		"Terraform's errors": `exceptions are Terraform's 423 and 409`,
	} {
		t.Run(name, func(t *testing.T) {
			if !regexp.MustCompile(want).Match(openAPI) {
				t.Errorf("got no match of %s in openapi.yaml, want one", want)
			}
		})
	}
}
