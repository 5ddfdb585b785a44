package main

import (
	"log"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/console"
)

func TestALibraryWarningIsPrintedLikeOurOwn(t *testing.T) {
	var said strings.Builder
	log.New(libraryLog{&console.Printer{Err: &said, Quiet: true}}, "", 0).Print("WARN pawl: a hook renames keys")
	if got, want := said.String(), "pawl: warning: a hook renames keys\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
