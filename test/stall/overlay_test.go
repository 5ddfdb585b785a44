//go:build linux

package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestAPauseOfOneGoroutineIsFound(t *testing.T) {
	for _, c := range []struct{ run, paused, output, err string }{
		{"OneGoroutine", "./testdata/sample ./pause", "paused before sample/sample.go:8 for ", "the code has a race"},
		{"OneGoroutine", "./testdata/sample", "TestOneGoroutine fails: make stall PACKAGES=./testdata/sample SEEDS=1 RUN='OneGoroutine' PAUSE='./testdata/sample'\n", "the code has a race"},
		{"Virtual", "./testdata/sample", "none ./testdata/sample", "no goroutine of ./testdata/sample has paused"},
		{"Virtual", "./testdata/...", "", "matches no source"},
		{"Virtual", "sample", "", `PAUSE="sample" matches no source`},
	} {
		t.Run(c.run+" "+c.paused, func(t *testing.T) {
			t.Parallel()
			var out strings.Builder
			err := options{seeds: []uint64{1}, run: c.run, pause: strings.Fields(c.paused), count: 1, out: &out}.stall(t.Context(), []string{"./testdata/sample"})
			if !strings.Contains(fmt.Sprint(err), c.err) || !strings.Contains(out.String(), c.output) {
				t.Errorf("got %v and\n%s\nwant %s and %s", err, &out, c.err, c.output)
			}
		})
	}
}

func TestEachStatementGetsAPauseOnItsOwnLine(t *testing.T) {
	const source = `package p // of a test

func f(c chan int) {
again:
	for i := 0; i < 2; i++ {
		switch {
		case i > 0:
			continue again
		}
		select {
		case <-c:
			go func() { close(c) }()
		}
	}
}
`
	const want = `package p; import stallpause "` + pausePackage + `" // of a test

func f(c chan int) {
 stallpause.At("p/p.go:4"); again:
	for i := 0; i < 2; i++ {
		 stallpause.At("p/p.go:6"); switch {
		case i > 0:
			 stallpause.At("p/p.go:8"); continue again
		}
		 stallpause.At("p/p.go:10"); select {
		case <-c:
			 stallpause.At("p/p.go:12"); go func() {  stallpause.At("p/p.go:12"); close(c) }()
		}
	}
}
`
	if got, err := withPauses("/src/p/p.go", []byte(source)); err != nil || string(got) != want {
		t.Errorf("got %v and\n%s\nwant\n%s", err, got, want)
	}
}
