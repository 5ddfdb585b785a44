package main

import (
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"
)

// A sample is a command, a script or a CI job from the help or the guides. It runs programs under a lock.
type sample struct {
	name     string
	scripts  []string         // each gets a new shell, until one fails
	cleanUp  string           // runs last, even after a failure
	signals  []syscall.Signal // the ways to stop it
	toGroup  bool             // a signal reaches the shell's process group, and not only the shell
	needsURL bool             // its store comes from a secret, which may be missing
}

func (s sample) has(text string) bool { return strings.Contains(strings.Join(s.scripts, "\n"), text) }

// sampleProgram matches the programs that the samples run under their locks.
var sampleProgram = regexp.MustCompile(`\./[\w.]+|/usr/local/bin/\w+|\bmake\b`)

func allSamples(t *testing.T) []sample {
	samples := slices.Concat(helpSamples(sampleCommands()), guideSamples(t), ciSamples(t))
	var distinct []sample
	for _, s := range samples {
		if !slices.ContainsFunc(distinct, func(d sample) bool { return slices.Equal(d.scripts, s.scripts) }) {
			distinct = append(distinct, s)
		}
	}
	if len(distinct) < 25 {
		t.Fatalf("got %d samples: this test does not look where it should", len(distinct))
	}
	return distinct
}

func sampleCommands() *cobra.Command { return newProgram(io.Discard, io.Discard).root() }

func helpSamples(cmd *cobra.Command) []sample {
	// In the main help, a description follows each command without a #.
	example := regexp.MustCompile(`(?m)(\S)   +\w.*$`).ReplaceAllString(cmd.Example, "$1")
	samples := samplesIn(cmd.CommandPath()+" --help", strings.Split(example, "\n\n"))
	for _, child := range cmd.Commands() {
		samples = append(samples, helpSamples(child)...)
	}
	return samples
}

func guideSamples(t *testing.T) (samples []sample) {
	pages, _ := filepath.Glob("../../docs/guides/*.md") // the pattern is valid
	for _, page := range pages {
		samples = append(samples, samplesIn(filepath.Base(page), shellBlocks(t, page))...)
	}
	return samples
}

// shellBlocks returns the scripts, crontabs and systemd units of a page.
func shellBlocks(t *testing.T, page string) (blocks []string) {
	for _, m := range regexp.MustCompile("(?ms)^```(?:sh|bash|cron|ini)\n(.*?)^```$").FindAllStringSubmatch(read(t, page), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// samplesIn returns each block that calls pawl acquire, and the single commands of the other blocks.
func samplesIn(where string, blocks []string) (samples []sample) {
	add := func(script string) {
		samples = append(samples, sample{
			name: where + " " + strconv.Itoa(len(samples)+1), scripts: []string{script}, signals: []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP},
		})
	}
	for _, block := range blocks {
		if strings.HasPrefix(block, `export PAWL_URL="file://$(mktemp -d)"`) {
			continue // a demonstration on its own store, which no fault here reaches. Its page's test compares its output
		}
		if regexp.MustCompile(`(?m)^[^#\n]*pawl acquire`).MatchString(block) {
			add(block + "\ntrue") // users add steps
			continue
		}
		for _, line := range regexp.MustCompile(`pawl (run|once) (.*\\\n)*.*`).FindAllString(block, -1) {
			if onTwoStores := strings.Count(line, "--url") > 1; sampleProgram.MatchString(line) && !onTwoStores {
				add("exec " + line)
			}
		}
	}
	return samples
}

// ciSamples returns the jobs of ci.md. GitHub starts a shell for each step, and signals only that
// shell. GitLab runs before_script and script in one shell, and signals its process group.
func ciSamples(t *testing.T) []sample {
	githubText, gitlabText := ciGuide(t)
	var both struct {
		Jobs   map[string]struct{ Steps []struct{ If, Run string } }
		Deploy map[string][]string
	}
	if err := yaml.Unmarshal([]byte(githubText+gitlabText), &both); err != nil {
		t.Fatal(err)
	}
	github := sample{name: "GitHub", signals: []syscall.Signal{syscall.SIGINT, syscall.SIGTERM}, needsURL: true}
	for _, step := range both.Jobs["deploy"].Steps {
		if step.If == "always()" {
			github.cleanUp = step.Run
		} else if step.Run != "" {
			github.scripts = append(github.scripts, step.Run)
		}
	}
	return []sample{github, {
		name: "GitLab", signals: []syscall.Signal{syscall.SIGTERM}, toGroup: true, needsURL: true,
		scripts: []string{strings.Join(slices.Concat(both.Deploy["before_script"], both.Deploy["script"]), "\n")},
		cleanUp: strings.Join(both.Deploy["after_script"], "\n"),
	}}
}

// printed returns the first match of pattern in a page of the manual, or its first group if it has one.
func printed(t *testing.T, page, pattern string) string {
	t.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(read(t, "../../docs/"+page))
	if m == nil {
		t.Fatalf("%s has no %s", page, pattern)
	}
	return m[min(1, len(m)-1)]
}
