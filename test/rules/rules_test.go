package rules_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pawlock/pawl/test/rules"
)

func TestTheRepositoryKeepsTheRules(t *testing.T) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	found, err := rules.Check(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range found {
		t.Error(f)
	}
}

// sound returns a small repository that follows all rules.
func sound() map[string]string {
	return map[string]string{
		"go.mod":                   "module github.com/pawlock/pawl\n\ngo 1.26.0\n",
		"go.work":                  "go 1.26.0\n\nuse (\n\t.\n\t./redis/goredis\n)\n",
		"lock.go":                  "package pawl\nimport (\n\t\"time\"\n\t\"github.com/pawlock/pawl/driver\"\n)\nvar _ time.Duration\n",
		"clock.go":                 "package pawl\nimport \"time\"\nvar _ = time.Now\n",
		"lock_test.go":             "package pawl_test\nimport (\n\t\"testing\"\n\t\"time\"\n\t\"github.com/pawlock/pawl/memory\"\n)\nvar _ = time.Sleep\n",
		"driver/driver.go":         "package driver\nimport \"context\"\n",
		"driver/drivertest/run.go": "package drivertest\nimport (\n\t\"testing\"\n\t\"github.com/pawlock/pawl/driver\"\n)\n",
		"memory/memory.go":         "package memory\nimport \"github.com/pawlock/pawl/driver\"\n",
		"fence/fence.go":           "package fence\nimport \"github.com/pawlock/pawl\"\n",
		"test/guards/late/main.go": "package main\nimport \"github.com/pawlock/pawl/file\"\n",
		"memory/memory_test.go":    "package memory_test\nimport \"github.com/pawlock/pawl\"\n",
		"redis/goredis/go.mod":     "module github.com/pawlock/pawl/redis/goredis\n\nrequire github.com/redis/go-redis/v9 v9.0.0\n",
		"redis/goredis/go.sum":     "",
		"redis/goredis/node.go":    "package goredis\nimport (\n\t\"github.com/pawlock/pawl/redis\"\n\t\"github.com/redis/go-redis/v9\"\n)\n",
		"etcd/acquire.go":          "package etcd\nfunc next(l *line) driver.Grant\n",
		"tools/go.mod":             "module github.com/pawlock/pawl/tools\n",
		"redis/testdata/x/x.go":    "package x\nimport \"example.com/anything\"\n",
		"lost_test.go":             "package pawl_test\nfunc TestLost(t *testing.T) {}\n",
	}
}

// planted has a violation of each rule, and a part of the expected message.
var planted = []struct {
	name, path, text string
	want             string
}{
	{"RootImportsAnother", "lease.go", "package pawl\nimport \"golang.org/x/sync/errgroup\"\n",
		"lease.go:2: the root module imports golang.org/x/sync/errgroup"},
	{"RootTestImportsAnother", "file/file_test.go", "package file_test\nimport \"github.com/google/go-cmp/cmp\"\n",
		"file/file_test.go:2: the root module imports github.com/google/go-cmp/cmp"},
	{"RootTestImportsANestedModule", "lease_test.go", "package pawl_test\nimport \"github.com/pawlock/pawl/redis/goredis\"\n",
		"lease_test.go:2: the root module imports github.com/pawlock/pawl/redis/goredis, which is another module"},
	{"RootUsesC", "file/lock.go", "package file\nimport \"C\"\n",
		"file/lock.go:2: the root module imports C"},
	{"ExampleImportsAModule", "examples/x/main.go", "package main\nimport \"example.com/x\"\n",
		"examples/x/main.go:2: the root module imports example.com/x: it needs nothing but the standard library, in tests too"},
	{"DocumentNamesNoTest", "docs/debate.md", "It is shown by `TestLost` and\n`go test -run TestFound`.\n",
		"docs/debate.md:2: names the test TestFound, which does not exist"},
	{"CommandRunsNoTest", "docs/debate.md", "    go test ./memory -run Lost\n",
		"docs/debate.md:1: Lost matches no test in memory"},
	{"RootHasSums", "go.sum", "",
		"go.sum: the root module requires nothing"},
	{"RootRequires", "go.mod", "module github.com/pawlock/pawl\n\nrequire golang.org/x/sys v0.1.0\n",
		"go.mod:3: the root module has a require"},
	{"BackendImportsPawl", "memory/wait.go", "package memory\nimport \"github.com/pawlock/pawl\"\n",
		"memory/wait.go:2: the backend memory imports pawl"},
	{"NestedBackendImportsPawl", "redis/goredis/new.go", "package goredis\nimport \"github.com/pawlock/pawl\"\n",
		"redis/goredis/new.go:2: the backend redis imports pawl"},
	{"BackendImportsAnother", "quorum/quorum.go", "package quorum\nimport \"github.com/pawlock/pawl/redis\"\n",
		"quorum/quorum.go:2: the backend quorum imports github.com/pawlock/pawl/redis"},
	{"DriverImportsInternal", "driver/line.go", "package driver\nimport \"github.com/pawlock/pawl/internal/term\"\n",
		"driver/line.go:2: driver imports github.com/pawlock/pawl/internal/term"},
	{"DrivertestImportsPawl", "driver/drivertest/fair.go", "package drivertest\nimport \"github.com/pawlock/pawl\"\n",
		"driver/drivertest/fair.go:2: driver imports github.com/pawlock/pawl"},
	{"InternalImportsPawl", "internal/term/term.go", "package term\nimport \"github.com/pawlock/pawl\"\n",
		"internal/term/term.go:2: internal imports github.com/pawlock/pawl"},
	{"RecipesImportABackend", "internal/testkit/recipetest/shares.go", "package recipetest\nimport (\n\"github.com/pawlock/pawl\"\n\"github.com/pawlock/pawl/memory\"\n)\n",
		"internal/testkit/recipetest/shares.go:4: internal imports github.com/pawlock/pawl/memory"},
	{"PawlImportsABackend", "client.go", "package pawl\nimport \"github.com/pawlock/pawl/memory\"\n",
		"client.go:2: pawl imports github.com/pawlock/pawl/memory"},
	{"PawlImportsFence", "lease.go", "package pawl\nimport \"github.com/pawlock/pawl/fence\"\n",
		"lease.go:2: pawl imports github.com/pawlock/pawl/fence"},
	{"BackendImportsFence", "memory/write.go", "package memory\nimport \"github.com/pawlock/pawl/fence\"\n",
		"memory/write.go:2: the backend memory imports github.com/pawlock/pawl/fence"},
	{"FenceImportsABackend", "fence/guard.go", "package fence\nimport \"github.com/pawlock/pawl/memory\"\n",
		"fence/guard.go:2: fence imports github.com/pawlock/pawl/memory"},
	{"ImportOfTheRoof", "fence/guard.go", "package fence\nimport \"github.com/pawlock/pawl/cmd/pawl/internal/open\"\n",
		"fence/guard.go:2: fence imports github.com/pawlock/pawl/cmd/pawl/internal/open, which is above it"},
	{"AdapterImportsABackend", "adapters/x/lock.go", "package x\nimport \"github.com/pawlock/pawl/memory\"\n",
		"adapters/x/lock.go:2: adapters import github.com/pawlock/pawl/memory"},
	{"MetricsImportABackend", "metrics/x/x.go", "package x\nimport \"github.com/pawlock/pawl/memory\"\n",
		"metrics/x/x.go:2: metrics import github.com/pawlock/pawl/memory"},
	{"ServeImportsABackend", "serve/x.go", "package serve\nimport \"github.com/pawlock/pawl/memory\"\n",
		"serve/x.go:2: serve imports github.com/pawlock/pawl/memory"},
	{"ImportOfAnAdapter", "fence/guard.go", "package fence\nimport \"github.com/pawlock/pawl/adapters/x\"\n",
		"fence/guard.go:2: fence imports github.com/pawlock/pawl/adapters/x, which is above it"},
	{"ModuleOutsideWork", "etcd/go.mod", "module github.com/pawlock/pawl/etcd\n",
		"etcd/go.mod: this module is not in go.work"},
	{"ModuleOutOfLockstep", "redis/goredis/open.go", "package goredis\nimport \"github.com/pawlock/pawl/internal/opening\"\n",
		"redis/goredis/go.mod: this module imports internal packages"},
	{"ToolsInWork", "go.work", "use .\nuse ./redis/goredis\nuse ./tools\n",
		"go.work: tools is in go.work"},
	{"TestingOutsideTests", "memory/check.go", "package memory\nimport \"testing\"\n",
		"memory/check.go:2: imports testing outside tests"},
	{"SuiteOutsideTests", "memory/suite.go", "package memory\nimport \"github.com/pawlock/pawl/driver/drivertest\"\n",
		"memory/suite.go:2: imports github.com/pawlock/pawl/driver/drivertest outside tests"},
	{"EmptyFileName", "util.go", "package pawl\n",
		"util.go: the file's name does not say"},
	{"EmptySuffix", "redis/script_helpers_test.go", "package redis\n",
		"redis/script_helpers_test.go: the file's name does not say"},
	{"EmptyPackageName", "internal/common/name.go", "package common\n",
		"internal/common/name.go:1: package common does not say"},
	{"Init", "cmd/pawl/main.go", "package main\n\nfunc init() {}\n",
		"cmd/pawl/main.go:3: init runs"},
	{"CoreReadsTheTime", "lease.go", "package pawl\nimport \"time\"\nvar _ = time.Now()\n",
		"lease.go:3: time.Now bypasses the clock"},
	{"CoreSleepsUnderAnotherName", "lease.go", "package pawl\nimport t \"time\"\nfunc f() { t.Sleep(1) }\n",
		"lease.go:3: time.Sleep bypasses the clock"},
	{"TermSetsATimer", "internal/term/term.go", "package term\nimport \"time\"\nvar _ = time.NewTimer(1)\n",
		"internal/term/term.go:3: time.NewTimer bypasses the clock"},
	{"OwnParallel", "main_test.go", "package pawl_test\nfunc TestMain(m *testing.M) { flag.Set(\"test.parallel\", \"32\") }\n",
		"main_test.go:2: sets -parallel by itself"},
	{"ShortShrinks", "mix_test.go", "package pawl_test\nfunc f() {\nif testing.Short() { t.Skip() }\nif testing.Short() { n = 1 }\n}\n",
		"mix_test.go:4: testing.Short does more than skip"},
	{"PaceSeesALine", "record/internal/pace/rest.go", "package pace\nimport \"github.com/pawlock/pawl/driver\"\n",
		"record/internal/pace/rest.go:2: pace imports"},
	{"AdviceDecides", "record/commit.go", "package record\nimport \"github.com/pawlock/pawl/record/internal/pace\"\n",
		"record/commit.go:2: imports pace"},
	{"BareSynctest", "mix_test.go", "package pawl_test\nimport \"testing/synctest\"\n",
		"mix_test.go:2: imports testing/synctest"},
	{"EtcdRevokesElsewhere", "etcd/renew.go", "package etcd\nfunc f() { b.revoke(ctx, id) }\n",
		"etcd/renew.go:2: uses revoke: only leases.go"},
	{"EtcdRevokesByItsClient", "etcd/renew.go", "package etcd\nfunc f() { b.client.Revoke(ctx, id) }\n",
		"etcd/renew.go:2: uses Revoke: only leases.go"},
	{"HintIsOpened", "etcd/crowd.go", "package etcd\nfunc f() { a.next(&h.guess) }\n",
		"etcd/crowd.go:2: uses guess: only hint.go"},
	{"MirrorIsOpened", "etcd/crowd.go", "package etcd\nvar _ = m.claims\n",
		"etcd/crowd.go:2: uses claims: only mirror.go"},
	{"MirrorReturnsALine", "etcd/mirror.go", "package etcd\nfunc f() *line\n",
		"etcd/mirror.go:2: f hands out"},
	{"GrantTakesAHint", "etcd/grant.go", "package etcd\nfunc f(h *hint) driver.Grant\n",
		"etcd/grant.go:2: f grants, and takes a hint"},
	{"HintGrants", "etcd/hint.go", "package etcd\nfunc f() { a.next(&h.guess) }\n",
		"etcd/hint.go:2: uses next, which grants"},
	{"ZooKeeperDeletesElsewhere", "zookeeper/hold.go", "package zookeeper\nfunc f() { b.conn.Delete(path, -1) }\n",
		"zookeeper/hold.go:2: uses Delete: only remove.go"},
	{"ZooKeeperDeletesInATransaction", "zookeeper/sweep.go", "package zookeeper\nvar _ = zk.DeleteRequest{}\n",
		"zookeeper/sweep.go:2: uses DeleteRequest: only remove.go"},
	{"LeftToDo", "lease.go", "package pawl\n\n// TO" + "DO: finish.\n",
		"lease.go:3: TO" + "DO in a comment"},
}

func TestASoundRepositoryHasNoFindings(t *testing.T) {
	if got := check(t, sound()); len(got) != 0 {
		t.Errorf("got findings %q in a sound repository, want none", got)
	}
}

func TestEveryPlantedViolationIsReported(t *testing.T) {
	for _, p := range planted {
		t.Run(p.name, func(t *testing.T) {
			tree := sound()
			maps.Copy(tree, map[string]string{p.path: p.text})
			got := check(t, tree)
			if len(got) != 1 || !strings.HasPrefix(got[0], p.want) {
				t.Errorf("got findings %q, want one that begins with %q", got, p.want)
			}
		})
	}
}

func TestAFileThatDoesNotParseIsAnError(t *testing.T) {
	repo := fstest.MapFS{"go.mod": {Data: []byte("module x\n")}, "lock.go": {Data: []byte("packag pawl\n")}}
	if found, err := rules.Check(repo); err == nil {
		t.Errorf("got findings %q and no error, want an error", found)
	}
}

func check(t *testing.T, tree map[string]string) []string {
	t.Helper()
	repo := make(fstest.MapFS)
	for name, text := range tree {
		repo[name] = &fstest.MapFile{Data: []byte(text), Mode: fs.ModePerm}
	}
	found, err := rules.Check(repo)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range found {
		got = append(got, f.String())
	}
	return got
}
