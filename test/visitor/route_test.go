package visitor_test

import (
	"strings"
	"testing"
)

// The README names five pages that take a team to production. They must stay quick to read.
func TestTheRouteToProductionIsShort(t *testing.T) {
	const limit = 6000
	readme := read(t, "../..", "README.md")
	_, route, _ := strings.Cut(readme, "\n## The route to production\n")
	route, _, _ = strings.Cut(route, "\n## ")
	for _, language := range []string{"go", "python", "node", "shell"} {
		words := len(strings.Fields(readme))
		for _, page := range []string{"start/" + language, "guides/fencing", "guides/redis-production", "guides/cron"} {
			page = "docs/" + page + ".md"
			if !strings.Contains(route, "]("+page+")") {
				t.Errorf("the README's route does not link to %s", page)
			}
			words += len(strings.Fields(read(t, "../..", page)))
		}
		if words > limit {
			t.Errorf("%s: got %d words, want at most %d", language, words, limit)
		}
	}
}
