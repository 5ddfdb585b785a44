package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/config"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAnErrorNamesTheOriginOfItsSetting(t *testing.T) {
	t.Parallel()
	_, open := startRedis(t)
	locked := "redis://" + testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "secret"}}).Addr
	wellFormed := map[config.Setting][]string{
		"ttl": {"0", "1ms"}, "kill-after": {"1h"}, "on-lost": {"signal:NONE"},
		"password-file": {"go.mod"}, "password-command": {"echo wrong"},
	}
	file := filepath.Join(t.TempDir(), "config.toml")
	check := func(s config.Setting, value, origin string) {
		t.Helper()
		want := origin
		cmd := exec.Command("pawl", "run", "k", "true")
		cmd.Env = append(os.Environ(), "PAWL_URL="+open)
		switch s {
		case "url":
			cmd.Env = slices.DeleteFunc(cmd.Env, func(entry string) bool { return strings.HasPrefix(entry, "PAWL_URL=") })
		case "password-file", "password-command":
			cmd.Env = append(cmd.Env, "PAWL_URL="+locked)
		case "concurrent-attempts", "allow-local-users":
			cmd.Args = []string{"pawl", "serve", "--private"}
		}
		if origin == file {
			if err := os.WriteFile(file, fmt.Appendf(nil, "[profile.prod]\n%s = %q", s.Key(), value), 0o600); err != nil {
				t.Fatal(err)
			}
			cmd.Env = append(cmd.Env, "PAWL_CONFIG="+file, "PAWL_PROFILE=prod")
			want = s.Key() + " in " + file + " [profile.prod]"
		} else {
			cmd.Env = append(cmd.Env, origin+"="+value)
		}
		out, err := cmd.CombinedOutput()
		if err == nil || strings.Count(string(out), want) != 1 {
			t.Errorf("%s = %q: got %v and %q, want an error that names %s once", s, value, err, out, want)
		}
		maybeSecret := s == "url" || s == "password-command"
		if value == "no-such-value" && !maybeSecret && strings.Count(string(out), value) != 1 {
			t.Errorf("%s = %q: got %q, want the value once", s, value, out)
		}
	}
	for _, s := range config.Settings() {
		for _, value := range append(wellFormed[s], "no-such-value") {
			check(s, value, file)
			check(s, value, s.Variable())
		}
	}
	check("url", locked, file)
	check("url", "file:///dev/null/locks", file)
}

func TestADenialNamesAnImplicitPassword(t *testing.T) {
	t.Parallel()
	url := "redis://" + testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", "secret"}}).Addr
	credentials := t.TempDir()
	if err := os.WriteFile(filepath.Join(credentials, "pawl.password"), []byte("MARKER"), 0o600); err != nil {
		t.Fatal(err)
	}
	for variable, want := range map[string]string{
		"REDISCLI_AUTH=MARKER":                                    "REDISCLI_AUTH. exit 77\n",
		"REDISCLI_AUTH='MARKER'":                                  "REDISCLI_AUTH. exit 77\n",
		"CREDENTIALS_DIRECTORY=" + credentials:                    "the systemd credential pawl.password. exit 77\n",
		"PAWL_PASSWORD=MARKER":                                    "",
		"PAWL_URL=" + strings.Replace(url, "//", "//:MARKER@", 1): "",
	} {
		cmd := exec.Command("pawl", "run", "k", "true")
		cmd.Env = append(os.Environ(), "PAWL_URL="+url, "REDISCLI_AUTH=secret", variable)
		out, err := cmd.CombinedOutput()
		_, got, _ := strings.Cut(string(out), " The password comes from ")
		if err == nil || got != want || strings.Contains(string(out), "MARKER") {
			t.Errorf("%s: got %v and %q, want a denial with the origin %q, and without the password", variable, err, out, want)
		}
	}
}
