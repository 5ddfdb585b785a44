package main

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Package doctor tests the page's command for Sentinel, along with its settings.
func TestTheDoctorPassesOnTheProductionSetups(t *testing.T) {
	t.Parallel()
	wantPass := func(t *testing.T, hosts, addr string) {
		command := printed(t, "guides/redis-production.md", `pawl (doctor --url \S+//`+hosts+`.*)`)
		args := strings.Fields(strings.Replace(command, hosts, addr, 1))
		polltest.RetryIfSlow(t, command, 2*time.Second, func() error {
			if code, out := ask(t, args[2], args...); code != exitOK {
				return fmt.Errorf("got exit code %d, want 0:\n%s", code, out)
			}
			return nil
		})
	}
	t.Run("single server", func(t *testing.T) {
		wantPass(t, "host:6379", testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
	})
	t.Run("cluster", func(t *testing.T) {
		cluster := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Replicas: 1, Steady: true})
		for _, node := range cluster.Nodes {
			node.Do("CONFIG", "SET", "cluster-node-timeout", "15000") // the default, which the page assumes
		}
		wantPass(t, "a:6379,b:6379,c:6379", cluster.Nodes[0].Addr)
	})
}

func TestAFailedJobCanBeRerunAsTheGuideSays(t *testing.T) {
	t.Parallel()
	store := fileURL(t)
	if code, _ := ask(t, store, "once", "--every", "24h", "report", "--", "false"); code != 1 {
		t.Fatalf("got exit code %d, want the job's 1", code)
	}
	_, shown := ask(t, store, "show", "report")
	id := regexp.MustCompile(`\bid: (\S+)`).FindStringSubmatch(shown)
	if id == nil || !strings.Contains(shown, "has ended") {
		t.Fatalf("got %q, want an ID, and that the job has ended", shown)
	}

	// Without a terminal, nobody can confirm the forced release.
	script := strings.NewReplacer("--id ID", "--yes --id "+id[1], "/usr/local/bin/report", "echo rerun").Replace(fenced(t, "cron.md", "bash")[0])
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Env = append(os.Environ(), "PAWL_URL="+store)
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "rerun\n") {
		t.Errorf("got %v and %q, want the rerun", err, out)
	}
}
