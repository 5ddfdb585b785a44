package visitor_test

import (
	"fmt"
	"go/format"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/sqlstore"
)

// A store is a test server that replaces the one in the commands of a page in docs/stores.
type store struct {
	url   string
	addrs map[string]string // the real addresses, by the port that the page uses
}

func startStore(t *testing.T, page string) store {
	one := func(url, port, addr string) store {
		return store{fmt.Sprintf(url, addr), map[string]string{port: addr}}
	}
	redis := func() string { return testserver.StartRedis(t, testserver.RedisOptions{}).Addr }
	switch page {
	case "files":
		return store{url: "file://" + t.TempDir()}
	case "sqlite":
		return store{url: "sqlite://" + t.TempDir() + "/locks.db"}
	case "redis":
		return one("redis://%s", "6379", redis())
	case "cluster":
		return one("redis+cluster://%s", "6379", testserver.StartCluster(t, testserver.ClusterOptions{Steady: true}).Addrs()[0])
	case "redlock":
		a, b, c := redis(), redis(), redis()
		return store{"redlock+redis://" + a + "," + b + "," + c, map[string]string{"6379": a, "6380": b, "6381": c}}
	case "etcd":
		return one("etcd://%s", "2379", testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr)
	case "zookeeper":
		return one("zk://%s", "2181", testserver.StartZooKeeper(t, 1)[0].Addr)
	case "nats":
		return one("nats://%s", "4222", testserver.StartNATS(t, 1)[0].Addr)
	case "kubernetes":
		return store{url: testserver.SharedKubernetes(t).StoreURL()}
	case "s3":
		return one("s3://locks/pawl?endpoint=http://%s", "9000", testserver.StartMinIO(t).Addr)
	case "postgresql":
		return one("postgres://locker@%s/app", "5432", startPostgresOfThePage(t))
	case "mysql":
		return one("mysql://root@%s/test", "3306", testserver.StartMariaDB(t).Addr)
	}
	t.Fatalf("docs/stores/%s.md has no server in this test", page)
	return store{}
}

// startPostgresOfThePage returns the address of a server whose user locker may use the table, but create none.
func startPostgresOfThePage(t *testing.T) string {
	testserver.Require(t, "postgres", "psql")
	addr := testserver.StartPostgres(t).Addr
	psql := func(database string, statements ...string) {
		for _, statement := range statements {
			run(t, t.TempDir(), nil, "psql", "postgres://postgres@"+addr+"/"+database, "-c", statement)
		}
	}
	psql("postgres", "CREATE DATABASE app", "CREATE ROLE locker LOGIN")
	psql("app", sqlstore.Migration(sqlstore.PostgreSQL), "GRANT SELECT, INSERT, UPDATE, DELETE ON pawl_lock TO locker")
	return addr
}

// The program of each store's page runs on a real server, waits for a lock, and shuts down.
// Then a lock moves there and back.
func TestTheProgramsOfTheStorePagesRun(t *testing.T) {
	if testing.Short() {
		t.Skip("starts every store")
	}
	pages, err := filepath.Glob("../../docs/stores/[a-z]*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("got no pages: %v", err)
	}
	// records.md has the limits that several stores share, and no program.
	pages = slices.DeleteFunc(pages, func(page string) bool { return pageName(page) == "records" })
	program := buildPages(t, append(pages, "../../docs/stores/README.md", "../../examples/move", "../../examples/leader", "testdata/askrelease"))
	t.Run("leader", func(t *testing.T) { followLeaderRecipe(t, program) })
	for _, page := range pages {
		t.Run(pageName(page), func(t *testing.T) {
			s := startStore(t, pageName(page))
			s.runPage(t, program, pageName(page))
			moveThereAndBack(t, program, s.url)
			for _, v := range variants() {
				if v.page == pageName(page) {
					t.Run(v.name, func(t *testing.T) {
						on := s
						if v.name == "cluster" {
							on = startStore(t, v.name)
						}
						on.runPage(t, program, v.name)
					})
				}
			}
		})
	}
}

// runPage runs the program of a page or a variant on s, and checks its shutdown.
func (s store) runPage(t *testing.T, program, name string) {
	env := []string{"PAGE=" + name, "PAWL_URL=" + s.url, "SHUTDOWN=1"}
	for port, addr := range s.addrs {
		env = append(env, "ADDR_"+port+"="+addr)
	}
	run(t, t.TempDir(), env, program)
}

func pageName(path string) string { return strings.TrimSuffix(filepath.Base(path), ".md") }

// buildPages links the programs of all pages into one, because linking takes most of the time.
// $PAGE chooses among them. They get the addresses of the test's servers, and its directory.
// That of the stores' index also gets all openers.
func buildPages(t *testing.T, pages []string) string {
	dir := t.TempDir()
	build := []string{"build", "-ldflags=-s -w", "-o", filepath.Join(dir, "pages")}
	add := func(name, text string) {
		build = append(build, filepath.Join(dir, name+".go"))
		if err := os.WriteFile(build[len(build)-1], []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	address := regexp.MustCompile(`(?:localhost|127\.0\.0\.1):(\d+)`)
	var mains string
	addProgram := func(name string, b block) {
		text := strings.Replace(asStandby(b.text), "func main()", "func main_"+name+"()", 1)
		if name == "README" {
			text = strings.Replace(text, "storeurl.Open(", "withAll(storeurl.Open)(", 1)
		}
		text = strings.Replace(text, "\t<-ctx.Done()\n", "\t<-ctx.Done(); hangIfAsked()\n", 1) // the work of the leader
		text = strings.Replace(text, "@db1/", "@localhost:5432/", 1)
		text = address.ReplaceAllString(text, `" + addrOf("$1") + "`)
		text = strings.NewReplacer("/var/lib/app", dir, "/var/lib", dir).Replace(text)
		add(name, fmt.Sprintf("//line %s:%d\n%s", name, b.line, text))
		mains += fmt.Sprintf("%q: main_%s,", name, name)
	}
	for _, page := range pages {
		b := programOf(t, page)
		addProgram(pageName(page), b)
		for _, v := range variants() {
			if v.page == pageName(page) {
				addProgram(v.name, block{line: b.line, text: v.of(t, b.text)})
			}
		}
	}
	add("shutdown", shutdownCheck)
	add("main", fmt.Sprintf(allPages, mains))
	run(t, "../..", nil, "go", build...)
	return filepath.Join(dir, "pages")
}

// programOf returns the program of an example, or the only Go code of a page as a program.
// The page of a store has only the imports and the lines that make its backend.
func programOf(t *testing.T, page string) block {
	if filepath.Ext(page) != ".md" {
		return block{line: 1, text: read(t, page, "main.go")}
	}
	code := slices.DeleteFunc(blocks(read(t, "", page)), func(b block) bool { return b.lang != "go" })
	if len(code) != 1 {
		t.Fatalf("%s: got %d blocks of Go, want one", page, len(code))
	}
	b := code[0]
	parts := []string{b.text}
	if !strings.HasPrefix(b.text, "package main\n") {
		imports, lines, _ := strings.Cut(b.text, "\n\n")
		parts, b.text = []string{imports, lines}, fmt.Sprintf(aroundBackend, imports, lines)
	}
	for _, part := range parts {
		if tidy, err := format.Source([]byte(part)); err != nil || string(tidy) != part {
			t.Errorf("%s: gofmt changes the code: %v", page, err)
		}
	}
	return b
}

// aroundBackend adds no line before those of the page, so that errors name the right ones.
const aroundBackend = `package main; import ("context"; "database/sql"; "os"; "time"; "github.com/pawlock/pawl"); %s
func main() { must(0, func(ctx context.Context) error {
%s
	client := must(pawl.New(backend, nil))
	defer client.Close()
	return client.Mutex("report").Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
}(context.Background())) }

var _, _, _ = sql.Open, os.Getenv, time.Second // only some pages use these packages
`

const allPages = `package main

import (
	"log"
	"os"

	"github.com/go-sql-driver/mysql"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/kubernetes/kubeconfig"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/s3/awsconfig"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/sqlstore/pgnotify"
	"github.com/pawlock/pawl/storeurl"
	"github.com/pawlock/pawl/zookeeper"
)

func main() { runPage(map[string]func(){%s}[os.Getenv("PAGE")]) }

func hangIfAsked() {
	if os.Getenv("HANGS") != "" {
		select {}
	}
}

func addrOf(port string) string {
	addr := os.Getenv("ADDR_" + port)
	if addr == "" {
		log.Fatal("the test has no server for the port ", port)
	}
	return addr
}

type openFunc func(string, ...storeurl.Opener) (driver.Backend, error)

func withAll(open openFunc) openFunc {
	return func(url string, named ...storeurl.Opener) (driver.Backend, error) {
		return open(url, append(named, file.Opener(), kubeconfig.Opener(), nats.Opener(), zookeeper.Opener(), pgnotify.Opener(), awsconfig.Opener(),
			sqlstore.SQLiteOpener(), sqlstore.MySQLOpener(mysql.RegisterTLSConfig))...)
	}
}
`
