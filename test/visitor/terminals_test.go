package visitor_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// followPage does what a page says, in its order, with a new shell for each terminal. The
// comment above a block says where it is typed. Only the ports are others. The first terminal must
// print all of wants.
func followPage(t *testing.T, repo, name string, env []string, redis *testserver.Redis, wants ...string) {
	terminals := make(map[string]*terminal)
	in := func(number string) *terminal {
		if terminals[number] == nil {
			terminals[number] = openTerminal(t, repo, env)
		}
		return terminals[number]
	}
	var m []string
	for _, b := range blocks(read(t, repo, name)) {
		marked := func(pattern string) bool {
			m = regexp.MustCompile("^<!-- " + pattern + " -->$").FindStringSubmatch(b.mark)
			return m != nil
		}
		text := strings.ReplaceAll(b.text, "localhost:6379", redis.Addr)
		switch {
		case marked(`run by \.ci/run`):
			if !strings.Contains(read(t, repo, ".ci/run"), "\n"+text) {
				t.Errorf("line %d: .ci/run does not run %q", b.line, text)
			}
		case marked(`run by test/clients`): // see testGoStartPage
		case marked(`run by test/guards`): // see TestTheCodeInTheDocumentsIsTested
		case marked(`run as a function`): // see TestTheGoSampleOfTheReadmeRuns
		case marked(`terminal (\d)`):
			in(m[1]).run(text)
		case marked(`terminal (\d), where sleep lasts until it prints: (.*)`): // a slow machine needs longer
			parts := regexp.MustCompile(` sleep \d; `).Split(text, 2)
			in(m[1]).clear()
			in(m[1]).start(parts[0] + "\n")
			in(m[1]).await(regexp.QuoteMeta(m[2]))
			in(m[1]).run(parts[1])
		case marked(`terminal (\d) has printed`):
			wantLines(t, in(m[1]).sinceClear(), text)
		case b.lang == "mermaid":
		case marked(`(\S+) of terminal (\d)`):
			in(m[2]).run("cat >" + m[1] + " <<'END OF PROGRAM'\n" + text + "END OF PROGRAM\ngofmt -d . | (! grep .)\n")
		case marked(`terminal (\d), until it prints: (.*)`):
			in(m[1]).start(text)
			in(m[1]).await(regexp.QuoteMeta(m[2]))
		case marked(`Enter in terminal (\d), and terminal (\d) has printed`):
			if strings.Contains(in(m[2]).screen.String(), "second, with") {
				t.Errorf("the second command did not wait:\n%s", in(m[2]).screen.String())
			}
			fmt.Fprintln(in(m[1]).keyboard)
			in(m[2]).run("")
			if got := in(m[2]).screen.String(); !regexp.MustCompile(sample(text)).MatchString(got) {
				t.Errorf("line %d: got this output:\n%s", b.line, got)
			}
		case marked(`terminal (\d), until it serves the page`):
			in("1").run("pawl acquire shown\n")
			in(m[1]).start(strings.Replace(text, "pawl serve\n", "pawl serve --listen 127.0.0.1:0\n", 1))
			url := in(m[1]).await(`http://127\.0\.0\.1:[0-9]+ `)
			if url = strings.TrimSpace(url); !strings.Contains(page(t, url+"/v1/locks"), `"key":"shown"`) || !strings.Contains(page(t, url), "<html") {
				t.Errorf("line %d: the server does not show the lock of the first terminal", b.line)
			}
		case b.lang == "python", b.lang == "js": // test/clients runs these pages
			if !strings.Contains(read(t, repo, "clients/python/README.md")+read(t, repo, "clients/node/README.md"), b.text) {
				t.Errorf("line %d: neither package's README has this code", b.line)
			}
		default:
			t.Errorf("line %d: no comment says what to do with this block", b.line)
		}
	}
	for _, want := range wants {
		if got := in("1").screen.String(); !strings.Contains(got, want) {
			t.Errorf("what the page prints lacks %q:\n%s", want, got)
		}
	}
}

// sample returns a pattern for an output in the README. Numbers, durations, the user and the
// directory may differ, and three dots stand for any lines.
func sample(text string) string {
	text = regexp.MustCompile(`[0-9][0-9.]*s?|user@laptop|/home/user/[^,]*`).ReplaceAllString(text, "ANY")
	text = regexp.MustCompile(`(?m)^ *\.\.\.\n`).ReplaceAllString(text, "LINES")
	return strings.NewReplacer("ANY", `.+`, "LINES", `(?s:.*)`).Replace(regexp.QuoteMeta(text))
}

// A terminal is a shell that exits at the first command that fails.
type terminal struct {
	t                  *testing.T
	commands, keyboard io.Writer
	ended              chan struct{}
	runs               int
	cleared            int // the length of the screen at the last clear
	screen             testserver.Output
}

func openTerminal(t *testing.T, dir string, env []string) *terminal {
	script, commands, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer script.Close()
	term := &terminal{t: t, commands: commands, ended: make(chan struct{})}
	cmd := exec.Command("bash", "-euo", "pipefail", "/dev/fd/3")
	cmd.Dir, cmd.Env, cmd.ExtraFiles, cmd.Stdout, cmd.Stderr = dir, append(environ(t), env...), []*os.File{script}, &term.screen, &term.screen
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if term.keyboard, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		_ = cmd.Wait()
		close(term.ended)
	}()
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
		<-term.ended
		commands.Close()
	})
	return term
}

func (term *terminal) start(commands string) { fmt.Fprint(term.commands, commands) }

// clear hides the output so far from await and sinceClear.
func (term *terminal) clear() { term.cleared = len(term.screen.String()) }

func (term *terminal) sinceClear() string { return term.screen.String()[term.cleared:] }

// run runs commands, and waits until they and all earlier ones have finished.
func (term *terminal) run(commands string) {
	term.runs++
	prompt := fmt.Sprintf("prompt %d:", term.runs)
	term.start(commands + "echo " + prompt + "\n")
	term.await(prompt)
}

// await waits until the screen matches pattern, and returns the first match. It has no timeout of its
// own, because a new machine first compiles for minutes. It fails if the shell exits.
func (term *terminal) await(pattern string) string {
	term.t.Helper()
	for want := regexp.MustCompile(pattern); ; {
		if found := want.FindString(term.sinceClear()); found != "" {
			return found
		}
		select {
		case <-term.ended:
			term.t.Fatalf("a command has failed before the terminal showed %q:\n%s", pattern, term.screen.String())
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func page(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
