package main

import (
	"io"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/config"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
)

// choiceOf returns a silent choice that has these URLs, and no settings.
func choiceOf(urls ...string) *storeChoice {
	return &storeChoice{settings: new(settings), printer: &console.Printer{Err: io.Discard}, urls: urls}
}

func TestWhichStoreACommandOpens(t *testing.T) {
	const typed, configured, enclosing, inHandle = "redis://typed:1/0", "redis://configured:1/0", "redis://enclosing:1/0", "redis://handle:1/0"
	for _, test := range []struct {
		name      string
		url       *value
		enclosing string
		want      string
	}{
		{"--url comes first", &value{[]string{typed}, "--url"}, enclosing, typed},
		{"then the enclosing run", &value{[]string{configured}, "PAWL_URL"}, enclosing, enclosing},
		{"then the configuration", &value{[]string{configured}, "user.toml"}, "", configured},
		{"then the handle", nil, "", inHandle},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := choiceOf()
			if test.url != nil {
				c.settings.values = map[config.Setting]value{"url": *test.url}
			}
			if c.settings.wasTyped("url") {
				c.urls = []string{typed}
			}
			c.followSettings(new(cobra.Command))
			c.followEnclosingRun(test.enclosing)
			c.defaultURLTo(inHandle)
			if got := storeName(c.urls); got != test.want {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
