package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/test/internal/golist"
)

func runSamples(t *testing.T, o options, packages ...string) (string, error) {
	t.Setenv("TMPDIR", t.TempDir()) // gives the sample tests their own CPU budget
	var out strings.Builder
	o.out, o.count, o.timeout, o.noRace = &out, 1, time.Hour, true
	err := o.runAll(t.Context(), append(packages, "./testdata/sample"))
	return out.String(), err
}

func ran(out string) (words []string) {
	for _, m := range regexp.MustCompile(`ran (\w+)`).FindAllStringSubmatch(out, -1) {
		words = append(words, m[1])
	}
	return words
}

func TestEachTestRunsOnceAndThoseThatNeedTheMachineLast(t *testing.T) {
	out, err := runSamples(t, options{verbose: true}, "./testdata/other/sample")
	got := ran(out)
	if len(got) > 3 {
		slices.Sort(got[:3]) // the two packages run concurrently
	}
	if want := []string{"other", "quick", "slow", "watched", "alone"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q\n%s", got, err, want, out)
	}
}

func TestOnlyWhatPassedWholeIsLeftOut(t *testing.T) {
	passed := filepath.Join(t.TempDir(), "passed")
	out, err := runSamples(t, options{short: true, verbose: true, passed: passed}, "./testdata/other/sample")
	if got, want := slices.Sorted(slices.Values(ran(out))), []string{"other", "quick"}; err != nil || !slices.Equal(got, want) {
		t.Fatalf("with -short: got %q, %v, want %q\n%s", got, err, want, out)
	}
	out, err = runSamples(t, options{verbose: true, passed: passed}, "./testdata/other/sample")
	if strings.Contains(out, "other/sample") {
		t.Errorf("got a run of a package that has no test left, want none:\n%s", out)
	}
	if got, want := ran(out), []string{"slow", "watched", "alone"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q\n%s", got, err, want, out)
	}
}

func TestARunContinuesWithWhatHasNotPassed(t *testing.T) {
	o := options{verbose: true, passed: filepath.Join(t.TempDir(), "passed")}
	t.Setenv("SAMPLE", "fails")
	if out, err := runSamples(t, o, "./testdata/other/sample"); err == nil {
		t.Fatalf("got no error, want that of TestParts\n%s", out)
	}

	out, err := runSamples(t, o, "./testdata/other/sample")
	if got, want := ran(out), []string{"watched"}; err == nil || !slices.Equal(got, want) {
		t.Fatalf("while it still fails: got %q, %v, want %q and an error\n%s", got, err, want, out)
	}

	t.Setenv("SAMPLE", "")
	out, err = runSamples(t, o, "./testdata/other/sample")
	if got, want := ran(out), []string{"watched"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q\n%s", got, err, want, out)
	}
}

func TestHalfALineOfTheRecordIsNoPass(t *testing.T) {
	name := filepath.Join(t.TempDir(), "passed")
	if err := os.WriteFile(name, []byte(`{"Build":"./a"}`+"\n"+`{"Build":"./b","On`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := readPasses(name); err != nil || len(got) != 1 || got[0].Build != "./a" {
		t.Errorf("got %v, %v, want only ./a", got, err)
	}
}

func TestAListedTestMustExist(t *testing.T) {
	list := filepath.Join(t.TempDir(), "list")
	if err := os.WriteFile(list, []byte("# a comment\n\n./testdata/sample TestParts\n./testdata/sample TestRenamed\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := runSamples(t, options{verbose: true, list: list})
	if got := ran(out); !slices.Contains(got, "watched") || slices.Contains(got, "quick") {
		t.Errorf("got %q, want only the parts of TestParts", got)
	}
	if err == nil || !strings.Contains(out, "TestRenamed is listed") {
		t.Errorf("got %v, want a failure that names TestRenamed:\n%s", err, out)
	}
}

func TestALaterTestFailsTheRun(t *testing.T) {
	t.Setenv("SAMPLE", "fails")
	out, err := runSamples(t, options{})
	if want := "go test ./testdata/sample -run '^TestParts$'"; err == nil || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v, want an error that ends with %s", err, want)
	}
	if want := `(?m)^TestParts/watched: sample_test.go:\d+: ran watched / sample_test.go:\d+: as asked\nTo run`; !regexp.MustCompile(want).MatchString(fmt.Sprint(err)) {
		t.Errorf("got %v, want an error that matches %s", err, want)
	}
	if !strings.Contains(out, "as asked") || !slices.Equal(ran(out), []string{"watched"}) {
		t.Errorf("got\n%s\nwant the log of the test that failed, and of no other", out)
	}
}

func TestAMissingToolIsListedOrFailsTheRun(t *testing.T) {
	t.Setenv("SAMPLE", "lacks")
	t.Setenv("PAWL_REQUIRE", "redis")
	out, err := runSamples(t, options{})
	_, got, _ := strings.Cut(out, "SKIPPED")
	if want := ", needs tool: no-such-tool is not installed\n    ./testdata/sample: TestWithATool\n"; err != nil || got != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	t.Setenv("PAWL_REQUIRE", "all")
	if _, err := runSamples(t, options{}); !strings.Contains(fmt.Sprint(err), "tool is required") {
		t.Errorf("with PAWL_REQUIRE=all: got %v, want a failure that names the tool", err)
	}
}

func TestTheSummaryNamesAPanic(t *testing.T) {
	t.Setenv("SAMPLE", "panics")
	if _, err := runSamples(t, options{}); !strings.Contains(fmt.Sprint(err), "\npanic: as asked") {
		t.Errorf("got %v, want the panic", err)
	}
}

func TestALaterTestThatDoesNotRunFailsTheRun(t *testing.T) {
	t.Setenv("SAMPLE", "renames")
	if out, err := runSamples(t, options{}); err == nil || !strings.Contains(out, "did not run") {
		t.Errorf("got %v and\n%s\nwant an error for the test that changes its name", err, out)
	}
}

func TestALaterTestGetsTheBuildThatItNeeds(t *testing.T) {
	needs := func(n ...testserver.Need) []testserver.Need { return n }
	for _, c := range []struct {
		o     options
		race  bool
		needs []testserver.Need
		want  string
	}{
		{options{}, true, needs(testserver.NoRaceDetector), "[./p] []"},
		{options{}, false, needs(testserver.RaceDetector), "[-race ./p] []"},
		{options{}, true, needs(testserver.Machine), "[] [-race ./p]"},
		{options{}, true, needs(testserver.Machine, testserver.NoRaceDetector), "[] [./p]"},
		{options{race: true}, true, needs(testserver.NoRaceDetector), "[-race ./p] []"},
		{options{noRace: true}, false, needs(testserver.RaceDetector), "[./p] []"},
	} {
		first := result{job: job{build: build{golist.Package{Dir: "./p"}, c.race}}, later: []testserver.Later{{Test: "Test", Needs: c.needs}}}
		if got := fmt.Sprint(c.o.laterJobs([]result{first})); got != c.want {
			t.Errorf("%+v, race=%v, %q: got %s, want %s", c.o, c.race, c.needs, got, c.want)
		}
	}
}

func TestAPackageOfTwiceRunsWithAndWithoutTheRaceDetector(t *testing.T) {
	const a, b = "./testdata/sample", "./testdata/other/sample"
	for _, c := range []struct {
		o    options
		want string
	}{
		{options{watch: []string{a, b}, twice: []string{a}}, "[-race " + a + " " + a + " -race " + b + "]"},
		{options{watch: []string{a, b}, twice: []string{a}, noRace: true}, "[" + a + " " + b + "]"},
		{options{watch: []string{a, b}, twice: []string{a}, race: true}, "[-race " + a + " -race " + b + "]"},
	} {
		if jobs, err := c.o.firstJobs(t.Context(), []string{a, b}); err != nil || fmt.Sprint(jobs) != c.want {
			t.Errorf("%+v: got %v, %v, want %s", c.o, jobs, err, c.want)
		}
	}
}

func TestALaterTestRunsOnceIfBothBuildsLeaveIt(t *testing.T) {
	later := []testserver.Later{
		{Test: "TestLarge", Needs: []testserver.Need{testserver.NoRaceDetector}},
		{Test: "TestAlone", Needs: []testserver.Need{testserver.NoRaceDetector, testserver.Machine}},
	}
	p := golist.Package{Dir: "./p"}
	together, alone := options{}.laterJobs([]result{{job: job{build: build{p, true}}, later: later}, {job: job{build: build{p, false}}, later: later}})
	var got []string
	for _, j := range slices.Concat(together, alone) {
		got = append(got, j.only...)
	}
	if want := []string{"TestLarge", "TestAlone"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
