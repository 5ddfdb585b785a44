package main

import (
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestPawlsOwnProcessesShowNoSecret(t *testing.T) {
	t.Parallel()
	server := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "sesame"}})
	bare, secret := "redis://"+server.Addr, "redis://:sesame@"+server.Addr
	const ofPawlAndGuard = `for pid in $PPID $(cat /proc/$PPID/task/*/children); do cat /proc/$pid/cmdline /proc/$pid/environ; done`
	for name, args := range map[string][]string{
		"--url":         {"pawl", "run", "--url", secret},
		"--url=":        {"pawl", "run", "--url=" + secret},
		"PAWL_URL":      {"PAWL_URL=" + secret, "pawl", "run", "--scrub-env"},
		"PAWL_PASSWORD": {"PAWL_URL=" + bare, "PAWL_PASSWORD=sesame", "pawl", "run", "--scrub-env"},
	} {
		t.Run(name, func(t *testing.T) {
			out, err := exec.Command("env", append(args, "k", "-c", ofPawlAndGuard)...).Output()
			if shown := string(out); err != nil || strings.Contains(shown, "sesame") || !strings.Contains(shown, "***") {
				t.Errorf("got %v, and the password shown: %t, want it blanked", err, strings.Contains(shown, "sesame"))
			}
		})
	}

	t.Run("the renewer", func(t *testing.T) {
		s := startLockedScript(t, "exec bash script", "export PAWL_PASSWORD_COMMAND='echo sesame'", "1h", "bash build") // it finds a renewer without arguments
		s.signalGroup(syscall.SIGKILL)
		s.awaitRelease()
	})
}
