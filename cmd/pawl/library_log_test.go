package main

import (
	"log"
	"strings"
	"testing"
)

func TestALibraryWarningIsPrintedLikeOurOwn(t *testing.T) {
	var said strings.Builder
	log.New(libraryLog{&program{err: &said, quiet: true}}, "", 0).Print("WARN pawl: a hook renames keys")
	if got, want := said.String(), "pawl: warning: a hook renames keys\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
