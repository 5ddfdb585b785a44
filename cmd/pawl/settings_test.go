package main

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pawlock/pawl/cmd/pawl/internal/config"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// settingsPrelude begins each script of the two tables below.
const settingsPrelude = `exec >&2
# unconfigured is a pawl that does not see the setting under test.
unconfigured() { pawl --config /dev/null --url "$STORE" --log-format text "$@"; }
hold() { unconfigured acquire -q k --ttl "${TTL:-1h}" --handle-file h; }
# start WORD ARG... starts pawl, and returns when it has printed WORD, or has failed.
start() { word=$1; shift; : >log; pawl "$@" >>log 2>&1 & until grep -q -e "$word" -e 'exit [0-9]' log; do sleep 0.05; done; }
# stop kills that pawl, prints its output, and fails if it had failed.
stop() { kill -KILL $!; wait; cat log; ! grep -q 'exit [0-9]' log; }
`

// commandScripts has a successful use of each command, and of each flag that selects another code
// path. A script's arguments are further flags. JOB is the shell command that runs under the lock.
var commandScripts = map[string]string{
	"run":               `pawl run k ${TTL:+--ttl $TTL} "$@" -c "$JOB"`,
	"run --handle-file": `[ -e h ] || hold; pawl run k --handle-file h "$@" -c "$JOB"`,
	"once":              `pawl once k --every 3h ${TTL:+--ttl $TTL} "$@" -c "$JOB"`,
	"acquire":           `pawl acquire k`,
	"acquire --for-pid": `pawl acquire k --for-pid $$ --handle-file kept && trap 'unconfigured release -q k --handle-file kept' EXIT`,
	"check":             `hold; pawl check k --handle-file h`,
	"renew":             `hold; pawl renew k --handle-file h`,
	"release":           `hold; pawl release k --handle-file h`,
	"ls":                `hold; pawl ls`,
	"show":              `hold; pawl show k`,
	"watch":             `hold; start held watch; stop`,
	"request-release":   `hold; pawl request-release k`,
	"force-release":     `hold; pawl force-release k --yes --id "$(unconfigured check -q k --handle-file h --json | sed 's/.*"holder":"\([^"]*\)".*/\1/')"`,
	"doctor":            `pawl doctor "$@" || [ $? = 1 ]`, // a busy machine can fail a check
	"verify":            `start contend verify --clients 2; stop`,
	"serve":             `start http:// serve --listen 127.0.0.1:0; curl -sf --noproxy '*' "$(grep -om1 'http://[0-9.:]*' log)/v1/locks"; code=$?; stop && return $code`,
	"fence check":       `pawl fence check --resource r --state state --token k:x:1 "$@" -- sh -c "$JOB"`,
	"fence sql":         `pawl fence sql --dialect postgres`,
	"sql":               `pawl sql --dialect postgres`,
	"lab list":          `pawl lab list`,
	"lab run":           `status 1 env PATH=/nonexistent "$(command -v pawl)" lab run expired`, // without a server, it only prints
	"config show":       `pawl config show`,
	"completion":        `pawl completion bash`,
	"man":               `pawl man .`,
	"version":           `pawl version`,
}

// A settingCase says what a user can observe of a setting in the configuration file.
type settingCase struct {
	setting  config.Setting
	value    string // $REDIS is the URL of a server that needs a password
	commands []string
	script   string // "subject" calls the command's script
	want     string // a regular expression for the output, which ends with "status" and the exit code
}

func settingCases() []settingCase {
	const (
		step      = "run --handle-file"
		show      = `unconfigured show k --json`
		loseLock  = `TTL=9s JOB='pawl force-release k --id "$PAWL_HOLDER" --yes; exec sleep 600' subject`
		overrun   = `TTL=1h JOB='exec sleep 600' subject --max-runtime 10ms`
		occupy    = `JOB='touch busy; until [ -e finished ]; do sleep 0.05; done' subject --wait 1h & await test -e busy; `
		logIn     = `export PAWL_URL=$REDIS PAWL_ALLOW_LOCAL_USERS=true; STORE="$REDIS&password=sesame"; (umask 077; echo sesame >password); subject`
		succeeded = `status 0\n$`
	)
	var (
		all       = slices.Sorted(maps.Keys(commandScripts))
		jobs      = []string{"run", step, "once"}
		acquires  = []string{"acquire", "acquire --for-pid"}
		storeless = []string{"fence check", "fence sql", "sql", "lab list", "lab run", "config show", "completion", "man", "version"}
		withStore = without(all, storeless...)
	)
	return []settingCase{
		// Without the url, a command announces the default store, or uses its handle's store without the password.
		{"url", "$REDIS&password=sesame", withStore, `unset PAWL_URL; export PAWL_ALLOW_LOCAL_USERS=true; STORE="$REDIS&password=sesame"; subject >out 2>&1 && ! grep -q 'neither --url' out || ! cat out`, succeeded},
		{"password-file", "password", withStore, logIn, succeeded},
		{"password-command", "cat password", withStore, logIn, succeeded},
		{"log-format", "json", all, `export PAWL_COLOR=pink; subject`, `"message":"[^\n]*PAWL_COLOR`},
		{"color", "always", []string{"ls", "lab run"}, `subject`, `\x1b\[`},
		{"color", "always", []string{"doctor"}, `subject --url "$REDIS&password=sesame&quarantine=off"`, `\x1b\[`},
		{"color", "always", []string{"verify"}, `start contend verify --duration 1h; contested; kill -TERM $!; wait; cat log`, `\x1b\[`},
		{"color", "always", jobs, loseLock, `\x1b\[[0-9;]+mLOCK LOST`},
		{"ttl", "2h", []string{"run"}, `JOB='pawl show k --json' subject`, `"ttl_ms":7200000`},
		{"ttl", "4h", []string{"once"}, `JOB='pawl show k --json' subject`, `"ttl_ms":14400000`}, // longer than the period
		{"ttl", "2h", append(acquires, "renew"), `subject; ` + show, `"ttl_ms":7200000`},
		{"ttl", "2h", []string{"doctor"}, `subject --url "$REDIS&password=sesame&quarantine=1m"`, `a TTL of 2h`},
		{"wait", "10ms", append(acquires, "run"), `hold; subject`, `status 75|tried \d.*status 69`}, // 69 if the store takes longer; the default waits forever
		{"wait", "10ms", []string{step, "fence check"}, occupy + `subject; touch finished; wait`, `exit 75`},
		{"kill-after", "7s", jobs, overrun, `KILL in 7s`},
		{"kill-signal", "HUP", jobs, overrun + ` --status-file events; cat events`, `"signal":1}`},
		{"stop-timeout", "9m", jobs, overrun, `KILL in 9m`},
		{"max-runtime", "10ms", jobs, `JOB='exec sleep 600' subject`, `status 124`},
		{"min-hold", "5h", []string{"run"}, `subject; unconfigured show k`, `\b(4h59m|5h)\b`},
		{"on-lost", "signal:USR1", jobs, loseLock, `USR1 sent.*status 79`},
		{"on-request", "signal:USR1", jobs, `TTL=9s JOB='pawl request-release k; exec sleep 600' subject --ok-signals USR1`, succeeded},
		{"leftovers", "kill", jobs, `JOB='sleep 600 & echo $! >pid' subject && ! kill "$(cat pid)"`, succeeded},
		{"leftovers", "kill", []string{"acquire --for-pid"}, `sh -c 'pawl acquire k --for-pid $$; sleep 600 & echo $! >pid; sleep 4' && await status 1 pawl show -q k && ! grep -s '^State:.[^Z]' "/proc/$(cat pid)/status"`, succeeded},
		{"on-lost", "signal:USR1", []string{"acquire --for-pid"}, `sh -c 'trap "exit 7" USR1; pawl acquire k --ttl 9s --for-pid $$; pawl force-release k --yes --id "$(pawl show k | sed -n "s/.*id: //p")"; while :; do sleep .1; done'`, `status 7\n$`},
		{"pgroup", "same", jobs, `JOB='! kill -s 0 -- -$$' subject`, succeeded},
		{"show-command", "full", []string{"run", "once"}, `JOB='pawl show k' subject`, `sh -c 'pawl show k'`},
		{"allow-local-users", "true", []string{"serve"}, `export PAWL_URL="$REDIS&password=sesame"; subject`, succeeded},
		{"concurrent-attempts", "1", []string{"serve"}, "", ""}, // see expectOneAttemptAtATime

		// These are the exceptions that docs/reference/configuration.md lists.
		{"ttl", "1m", []string{"renew"}, `subject && ` + show, `"ttl_ms":3600000`},
		{"ttl", "1ns", []string{"renew"}, `subject && ` + show, `"ttl_ms":3600000`}, // too short for the store
		{"ttl", "2h", []string{step}, `subject && ` + show, `"ttl_ms":3600000`},
		{"min-hold", "5h", []string{step}, `subject && unconfigured release k --handle-file h && unconfigured show k`, `is free`},
		{"show-command", "full", []string{step}, `JOB='! pawl show k | grep running' subject`, succeeded},
		{"min-hold", "5h", []string{"once"}, `subject && ! unconfigured show k | grep -wE '4h59m|5h'`, succeeded},
		{"wait", "1h", []string{"once"}, `hold; subject`, `status 75`},
		{"wait", "1h", []string{"request-release"}, `subject`, succeeded},

		// Without --for-pid there is no script.
		{"leftovers", "kill", []string{"acquire"}, ignored, ""},
		{"on-lost", "signal:USR1", []string{"acquire"}, ignored, ""},

		// These commands have a global flag, but no use for it.
		{"url", "invalid", storeless, ignored, ""},
		{"password-file", "missing", storeless, ignored, ""},
		{"password-command", "false", storeless, ignored, ""},
		{"color", "always", without(all, append(jobs, "ls", "lab run", "doctor", "verify")...), ignored, ""}, // watch needs a terminal
	}
}

// ignored is the script of a case that TestSettingsForOtherCommandsDoNoHarm checks.
const ignored = "ignored"

func without(all []string, some ...string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(some, s) })
}

// findCase returns the first case for a setting and a command.
func findCase(s config.Setting, command string) (settingCase, bool) {
	for _, c := range settingCases() {
		if c.setting == s && slices.Contains(c.commands, command) {
			return c, true
		}
	}
	return settingCase{}, false
}

func TestSettingsAndCommandsAllHaveACase(t *testing.T) {
	root := newProgram(nil, nil).root()
	for _, command := range commandNames(root) {
		if commandScripts[command] == "" {
			t.Errorf("got no script for pawl %s, want one in commandScripts", command)
		}
	}
	for _, s := range config.Settings() {
		if sampleValue(s) == "" {
			t.Errorf("got no case for the setting %s, want one in settingCases", s)
		}
		for command := range commandScripts {
			cmd, _, err := root.Find(strings.Fields(command))
			if err != nil {
				t.Fatal(err)
			}
			if _, found := findCase(s, command); !found && cmd.Flag(string(s)) != nil {
				t.Errorf("got no case for the setting %s of pawl %s, want one in settingCases", s, command)
			}
		}
	}
}

// commandNames returns the commands below parent that a user can run.
func commandNames(parent *cobra.Command) (names []string) {
	for _, cmd := range parent.Commands() {
		if cmd.IsAvailableCommand() && !cmd.HasSubCommands() {
			names = append(names, strings.TrimPrefix(cmd.CommandPath(), "pawl "))
		}
		names = append(names, commandNames(cmd)...)
	}
	return names
}

// sampleValue returns the value of the first case for s, or "".
func sampleValue(s config.Setting) string {
	for _, c := range settingCases() {
		if c.setting == s {
			return c.value
		}
	}
	return ""
}

func TestSettingsAreInForce(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	t.Parallel()
	testserver.Require(t, "curl", "curl")
	server := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "sesame"}})
	for _, c := range settingCases() {
		if c.script == ignored {
			continue
		}
		for _, command := range c.commands {
			t.Run(string(c.setting)+"/"+command, func(t *testing.T) {
				t.Parallel()
				redis := "redis://" + server.Addr + "?prefix=" + testserver.Unique() + "/"
				file := writeSettings(t, map[config.Setting]string{c.setting: strings.ReplaceAll(c.value, "$REDIS", redis)})
				if c.setting == "concurrent-attempts" {
					expectOneAttemptAtATime(t, "--config", file)
					return
				}
				expectOutput(t, file, command, "REDIS='"+redis+"'; "+c.script, c.want)
			})
		}
	}
}

// One configuration file serves all commands, so each must work with the settings that it does not use.
func TestSettingsForOtherCommandsDoNoHarm(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "curl", "curl")
	for command := range commandScripts {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			unused, script := map[config.Setting]string{}, "subject"
			for _, s := range config.Settings() {
				if c, found := findCase(s, command); !found {
					unused[s] = sampleValue(s)
				} else if c.script == ignored {
					unused[s] = c.value
				}
			}
			if unused["url"] != "" {
				script = "unset PAWL_URL; subject"
			}
			expectOutput(t, writeSettings(t, unused), command, script, `^[^\x1b]*status 0\n$`)
		})
	}
}

// writeSettings returns the name of a new configuration file.
func writeSettings(t *testing.T, values map[config.Setting]string) string {
	var text []byte
	for s, value := range values {
		text = fmt.Appendf(text, "%s = %q\n", s.Key(), value)
	}
	file := filepath.Join(t.TempDir(), "config.toml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// expectOutput runs script on an empty store, with the configuration file, and matches its output against want.
func expectOutput(t *testing.T, file, command, script, want string) {
	t.Helper()
	lines := []string{
		settingsPrelude,
		`export PAWL_CONFIG="$1" XDG_STATE_HOME="$PWD"; STORE=$PAWL_URL JOB=true TTL=`,
		"subject() { " + commandScripts[command] + "; }",
		script,
		`echo "status $?"`,
	}
	cmd := exec.Command("sh", "-c", strings.Join(lines, "\n"), "sh", file)
	cmd.Dir = filepath.Dir(file)
	shell := startCommand(t, fileURL(t), cmd)
	defer syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // a script that hangs has children
	shell.wait()
	if !regexp.MustCompile("(?s)" + want).MatchString(shell.stderr.String()) {
		t.Errorf("got the output below, want a match for %s", want)
	}
}
