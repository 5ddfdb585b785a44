package main

import (
	"strings"
	"testing"
)

func TestWrongUsageGetsAPlainHint(t *testing.T) {
	t.Setenv("PAWL_URL", "mem://")
	long := strings.Repeat("x y", 30000)
	for line, want := range map[string]string{
		"run --wiat 5 a true":          "pawl run has no flag --wiat; do you mean --wait? (see pawl run --help)",
		"run a --wiat 5 true":          "do you mean --wait?",
		"run --timeout 5 a true":       "--wait limits the wait for the lock",
		"run --nonblock a true":        "do you mean --no-wait?",
		"serve --port 8080":            "set the address and port with --listen",
		"run -x a true":                "has no flag -x; omit it",
		"run -ttl 5 a true":            "do you mean --ttl, with two dashes?",
		"run -wait 5 a true":           "do you mean --wait, with two dashes?",
		"run --metrics f a true":       "do you mean --metrics-file?",
		"ls --slots 2":                 "that flag belongs to pawl run, pawl acquire",
		"ls --password=MARKER":         "pass the password in PAWL_PASSWORD",
		"show a -pMARKER":              "pawl show has no flag -p (",
		"ls ---x":                      "write one or two dashes, followed by the flag's name",
		"ls --limit many":              `--limit: "many" is not a whole number`,
		"ls --json=perhaps":            `--json: "perhaps" is neither true nor false`,
		"ls --limit":                   "--limit needs a value: write --limit N",
		"ls -q -v":                     "use either --quiet or --verbose, not both",
		"run a -q -v true":             "use either --quiet or --verbose, not both",
		"show":                         "LOCK is missing: type pawl show LOCK",
		"lab run":                      "is missing: type pawl lab run SCENARIO",
		"show a b":                     `pawl show takes one LOCK, but got the extra argument "b"`,
		"version now":                  `pawl version takes only flags, but got the argument "now"`,
		"doctor redis://:MARKER@h":     "pawl doctor takes the store after --url",
		"run --on-request stop a true": "choose signal:NAME",
		"run --kill-after 120s a true": "use --stop-timeout",
		"show LONG":                    "the lock name has 90000 bytes",
		"run a --also LONG true":       "the lock name has 90000 bytes",
		"run --ttl LONG a true":        "is not a duration",
		"run --meta LONG a true":       "write name=value",
		"run --LONG a true":            "has no flag",
		"LONG":                         "has no command",
		"run a LONG":                   "cannot run",
		"ls --config LONG":             "cannot use the configuration",
		"ls --profile LONG":            "no configuration file has",
		"force-release a --id LONG":    "no longer holds",
		"release a --handle LONG":      "the handle is not valid",
		"doctor --explain LONG":        "no check has that ID",
		"fence check --token a:x:1 --state STATE --resource LONG": "--resource has 90000 bytes",
	} {
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.NewReplacer("LONG", long, "STATE", t.TempDir()+"/marks").Replace(args[i])
		}
		var said strings.Builder
		code := newProgram(&said, &said).execute(args)
		if got := said.String(); code == 0 || !strings.Contains(got, want) || len(got) > 2500 || strings.Contains(got, "MARKER") {
			t.Errorf("pawl %s: got exit code %d and %d bytes, %.1500q, want a short failure with %q", line, code, len(got), got, want)
		}
	}
}
