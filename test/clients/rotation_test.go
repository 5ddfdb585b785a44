package clients

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestACandidateSurvivesAPasswordRotation(t *testing.T) {
	t.Parallel()
	const longWait = 5 * time.Second // a third of the candidates' TTL
	for name, candidate := range map[string]func(*testing.T, string) *exec.Cmd{
		"python": func(t *testing.T, url string) *exec.Cmd {
			return python(t, "python-oldest", "-c", `import sys, pawlock
election = pawlock.Client(sys.argv[1]).election("k", ttl=15)
election.run(id)
print("connected", flush=True)
input()
election.run(id)`, url)
		},
		"node": func(t *testing.T, url string) *exec.Cmd {
			return nodeModule(t, fmt.Sprintf(`import { Client } from "pawlock";
				const election = new Client(%q).election("k", { ttlMs: 15_000 });
				await election.run(() => {});
				console.log("connected");
				for await (const _ of process.stdin) break;
				await election.run(() => {});`, url))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redis := testserver.StartRedis(t, testserver.RedisOptions{Args: strings.Fields("--user ann on >old ~* &* +@all")})
			file := filepath.Join(t.TempDir(), "password")
			save := func(password string) {
				if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			begin := func(password string) *script {
				save(password)
				cmd := candidate(t, "redis://ann@"+redis.Addr)
				cmd.Env = append(cmd.Environ(), "PAWL_PASSWORD_FILE="+file)
				return startScript(t, cmd)
			}
			begin("wrong").await("does not permit it")

			s := begin("old")
			s.await("connected")
			redis.Do("ACL", "SETUSER", "ann", "resetpass", ">new")
			redis.Do("CLIENT", "KILL", "USER", "ann")
			s.proceed()
			time.Sleep(longWait + 2*time.Second)
			save("new")
			s.succeeds()
		})
	}
}
