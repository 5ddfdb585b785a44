package visitor_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The comment above each transcript on these pages names an incident. The test causes that
// incident, types the commands, and compares their output with the page. With -v it logs the output.
func TestTheTranscriptsShowRealOutput(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the CLI, and waits for its timeouts")
	}
	testserver.Require(t, "redis", "redis-server", "redis-cli")
	bin := t.TempDir()
	if err := testserver.BuildCLI(bin); err != nil {
		t.Fatal(err)
	}
	transcripts := make(map[string][]block)
	for page := range strings.FieldsSeq(`guides/troubleshooting.md guides/commands.md guides/cron.md
		reference/signals.md reference/configuration.md reference/doctor.md guides/redis-production.md stores/postgresql.md`) {
		for _, b := range blocks(read(t, "../..", "docs/"+page)) {
			if b.lang == "console" {
				transcripts[b.mark] = append(transcripts[b.mark], b)
			}
		}
	}
	for name, cause := range map[string]func(*incident){
		"a job on two machines": func(*incident) {},
		"a hung holder":         func(in *incident) { in.queue("deploy", 1) },
		"a plain server":        func(*incident) {},
		"a cache server": func(in *incident) {
			in.enter(`redis-cli -u "$PAWL_URL" CONFIG SET maxmemory 100mb`)
			in.enter(`redis-cli -u "$PAWL_URL" CONFIG SET maxmemory-policy allkeys-lru`)
		},
		"a configuration file": func(in *incident) {
			in.write("config.toml", blocks(read(in.t, "../..", "docs/reference/configuration.md"))[0].text)
		},
		"a running deploy": func(in *incident) { in.queue("deploy", 0) },
		"a script that locks itself": func(in *incident) {
			shown := blocks(read(in.t, "../..", "docs/guides/commands.md"))
			start := shown[slices.IndexFunc(shown, func(b block) bool { return b.lang == "sh" })].text
			in.write("deploy.sh", start+`echo "deploying $1 with token $PAWL_FENCE"`)

			// A server keeps the environment of the deploy that has started it. Its own deploy needs a new lock.
			old := strings.TrimSpace(in.enter(`pawl run -q deploy -- sh -c 'export -p >inherited; echo $PAWL_FENCE'`))
			if got := in.enter(". ./inherited; ./deploy.sh again"); !strings.Contains(got, "deploying again") || strings.Contains(got, old) {
				in.t.Errorf("got %q, want a deploy with another token than %s", got, old)
			}
		},
		"a server that stays": func(in *incident) {
			in.script("deploy.sh", "tail -f /dev/null >/dev/null 2>&1 & echo $! >server.pid")
			in.t.Cleanup(func() { _ = exec.Command("sh", "-c", `kill "$(cat "$0"/server.pid)"`, in.home).Run() })
		},
		"a flush during a deploy": func(in *incident) {
			in.script("deploy.sh", `redis-cli -u "$PAWL_URL" FLUSHALL >/dev/null; exec sleep 120`)
		},
		"PostgreSQL without fsync": func(in *incident) {
			testserver.Require(in.t, "postgres", "psql")
			in.url = "postgres://postgres@" + testserver.StartPostgres(in.t).Addr + "/postgres"
			in.enter(`pawl sql --dialect postgres | psql "$PAWL_URL"`) // StartPostgres has turned fsync off
		},
	} {
		mark := "<!-- incident: " + name + " -->"
		shown := transcripts[mark]
		delete(transcripts, mark)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if len(shown) == 0 {
				t.Fatal("no page has a transcript of this incident")
			}
			in := &incident{t: t, bin: bin, home: t.TempDir(), addr: testserver.StartRedis(t, testserver.RedisOptions{}).Addr}
			in.url = "redis://" + in.addr
			cause(in)
			for _, b := range shown {
				in.replay(b)
			}
		})
	}
	for _, rest := range transcripts {
		t.Errorf("no comment names a known incident for this transcript:\n%s", rest[0].text)
	}
}

// An incident is the operator's machine and Redis server in one section of a page.
type incident struct {
	t               *testing.T
	bin, home, addr string
	url             string // of the store
	exitCode        int    // of the last command
	holder          string // the last holder ID that a command has printed
}

func (in *incident) env() []string {
	return []string{"PATH=" + in.bin + ":" + os.Getenv("PATH"), "HOME=" + in.home, "PAWL_URL=" + in.url}
}

func (in *incident) script(name, commands string) { in.write(name, "#!/bin/sh\n"+commands+"\n") }

func (in *incident) write(name, text string) {
	// A process that is forked meanwhile would keep the file open, and a script could then not be run.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(filepath.Join(in.home, name), []byte(text), 0o755); err != nil {
		in.t.Fatal(err)
	}
}

// queue gives key a holder that never finishes, and waiters.
func (in *incident) queue(key string, waiters int) {
	in.script(key+".sh", "exec sleep 600")
	for n := range 1 + waiters {
		openTerminal(in.t, in.home, in.env()).start(fmt.Sprintf("exec pawl run --ttl 5m %s -- ./%[1]s.sh\n", key))
		want := "is held"
		if n > 0 {
			want = fmt.Sprint("waiting: ", n)
		}
		polltest.Until(in.t, want, func() bool { return strings.Contains(in.enter("pawl show "+key), want) })
	}
}

// replay enters each command of a transcript, and looks for the page's lines in its output, in order.
// The output may have more lines, because a stall adds warnings, and the page cuts some with three dots.
func (in *incident) replay(b block) {
	for _, step := range regexp.MustCompile(`(?m)^\$ `).Split(b.text, -1)[1:] {
		command, want, _ := strings.Cut(step, "\n")
		got := in.enter(command)
		in.t.Logf("\n$ %s\n%s", command, got)
		rest := slices.Collect(strings.Lines(mask(got)))
		for line := range strings.Lines(mask(want)) {
			if strings.TrimSpace(line) == "..." {
				continue
			}
			i := slices.Index(rest, line)
			if i < 0 {
				in.t.Fatalf("line %d: %s: got\n%swant the line\n%s", b.line, command, mask(got), line)
			}
			rest = rest[i+1:]
		}
	}
}

const holderID = `\b[0-9a-f]{8}\.\w+`

// enter runs a command with the real holder's ID, and returns its output with the page's address.
// The shell's $? is that of the previous command.
func (in *incident) enter(command string) string {
	id := regexp.MustCompile(holderID)
	cmd := exec.CommandContext(in.t.Context(), "sh", "-c", fmt.Sprintf("(exit %d); %s", in.exitCode, id.ReplaceAllString(command, in.holder)))
	cmd.Dir, cmd.Env = in.home, in.env()
	out, err := cmd.CombinedOutput()
	if exit := new(exec.ExitError); err != nil && !errors.As(err, &exit) {
		in.t.Fatal(err)
	}
	in.exitCode = cmd.ProcessState.ExitCode()
	if m := regexp.MustCompile("id: (" + holderID + ")").FindSubmatch(out); m != nil {
		in.holder = string(m[1])
	}
	return strings.ReplaceAll(string(out), in.addr, "127.0.0.1:6379")
}

// mask replaces what differs between two runs. Exit codes and queue positions stay.
func mask(output string) string {
	for _, part := range []struct{ pattern, with string }{
		{`\S+ pid \d+`, "PROCESS"},
		{`\(pid \d+`, "(PID"},
		{holderID, "ID"},
		{`"seq":\d+,"time":"[^"]+"`, "WHEN"},
		{`\b\d{16}\b`, "TOKEN"},
		{`\b(\d[\d.]*(ms|s|m|h))+\b`, "DURATION"},
		{`\d+ times?\b`, "N times"},
		{`file://\S+`, "FILES"}, // the default directory depends on the user
	} {
		output = regexp.MustCompile(part.pattern).ReplaceAllString(output, part.with)
	}
	return output
}
