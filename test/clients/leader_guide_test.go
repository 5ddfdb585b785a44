package clients

import (
	"os"
	"path/filepath"
	"testing"
)

// A slow machine needs longer than the page's sleeps, so each lasts until its candidate has printed the next line.
const sleepsOfTheLeaderGuide = `lines=(1 2 4 5 6); step=0
sleep() { until [ "$(wc -l <"$SCREEN")" -ge "${lines[step]}" ]; do command sleep 0.05; done; step=$((step + 1)); }
`

// Each program also asks whether it is the leader: before, during and after its term.
func TestTheCandidatesOfTheLeaderGuide(t *testing.T) {
	t.Parallel()
	const page = "guides/leader.md"
	for lang, begin := range map[string]func(t *testing.T, store string) (l lesson, command string){
		"go": func(t *testing.T, store string) (lesson, string) {
			program := change(t, blocks(t, page, "go", "// main.go")[0], "localhost:6379", store[len("redis://"):],
				`"syscall"`, `"sync/atomic"; "syscall"`,
				`election := `, `want(false); defer want(false); election := `,
				`log.Print("leads`, `current.Store(lease); want(true); log.Print("leads`)
			const want = `func want(leads bool) { if isLeader() != leads { log.Print("is wrong") } }`
			return newLesson(t, page), buildGoSample(t, program+blocks(t, page, "go", "var current")[0]+want)
		},
		"python": func(t *testing.T, store string) (lesson, string) {
			installed := python(t, "python-oldest")
			l := newLesson(t, page, "PATH="+filepath.Dir(installed.Path)+":"+os.Getenv("PATH"), "PYTHONPATH="+filepath.Join(installed.Dir, "site"))
			const want = "import atexit\ndef want(leads): is_leader() == leads or say('is wrong')\nwant(False); atexit.register(want, False)\n"
			save(t, l.dir, change(t, blocks(t, page, "python", "# leader.py")[0], documented, store,
				"signal.signal(", blocks(t, page, "python", "current =")[0]+want+"signal.signal(",
				`say(f"leads`, `global current; current = lease; want(True); say(f"leads`))
			return l, "python3 leader.py"
		},
		"node": func(t *testing.T, store string) (lesson, string) {
			l := newLesson(t, page).withPackages("ioredis")
			const want = `const want = (leads) => isLeader() === leads || say("is wrong"); want(false);`
			save(t, l.dir, change(t, blocks(t, page, "js", "// leader.mjs")[0], documented, store,
				"const election", blocks(t, page, "js", "let current")[0]+want+"const election",
				"say(`leads", "current = lease; want(true); say(`leads")+"want(false);")
			return l, "node leader.mjs"
		},
	} {
		t.Run(lang, func(t *testing.T) {
			t.Parallel()
			l, command := begin(t, startOnRedis(t))
			l.follow("kill -9", "python3 leader.py A", sleepsOfTheLeaderGuide+"python3 leader.py A", "python3 leader.py", command)
		})
	}
}
