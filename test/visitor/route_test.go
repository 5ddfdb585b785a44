package visitor_test

import (
	"strings"
	"testing"
)

func TestTheRouteToProductionLinksToItsPages(t *testing.T) {
	_, route, _ := strings.Cut(read(t, "../..", "README.md"), "\n## The route to production\n")
	route, _, _ = strings.Cut(route, "\n## ")
	for page := range strings.FieldsSeq("start/go start/python start/node start/shell guides/fencing guides/redis-production guides/cron") {
		if !strings.Contains(route, "](docs/"+page+".md)") {
			t.Errorf("the README's route does not link to %s", page)
		}
	}
}
