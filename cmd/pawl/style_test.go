package main

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestALibraryWarningFollowsTheLogFormat(t *testing.T) {
	t.Parallel()
	// Without INFO the server has no ID, and package redis warns of that.
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--rename-command", "INFO", ""}})

	for format, want := range map[string]string{
		"text": `^pawl: warning: this Redis server has no quarantine.*\n$`,
		"json": `^{"schema":"pawl/v1","time":"[^"]+","message":"warning: this Redis server has no quarantine[^"]*"}\n$`,
	} {
		t.Run(format, func(t *testing.T) {
			run := startCommand(t, "redis://"+s.Addr, exec.Command("pawl", "run", "-q", "--log-format", format, "k", "--", "true"))
			run.wait()
			if got := run.stderr.String(); !regexp.MustCompile(want).MatchString(got) {
				t.Errorf("got %q, want a match of %s", got, want)
			}
		})
	}
}
