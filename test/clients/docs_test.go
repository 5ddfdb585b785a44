package clients

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// blocks returns the code blocks of a documentation page that are in the language lang and start with
// begin. It fails the test if there is none.
func blocks(t testing.TB, page, lang, begin string) (found []string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?ms)^```"+lang+"\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		if strings.HasPrefix(m[1], begin) {
			found = append(found, m[1])
		}
	}
	if found == nil {
		t.Fatalf("docs/%s has no %s that begins with %q", page, lang, begin)
	}
	return found
}

// change applies replacements, given as pairs of old and new text, to a code sample. It fails the test
// if the sample no longer contains an old text.
func change(t *testing.T, text string, pairs ...string) string {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(text, pairs[i]) {
			t.Fatalf("the sample lacks %q:\n%s", pairs[i], text)
		}
		text = strings.ReplaceAll(text, pairs[i], pairs[i+1])
	}
	return text
}

func TestTheHTTPGuideShowsRealOutput(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "curl", "curl")
	script := change(t, blocks(t, "guides/http.md", "sh", "post")[0], "http://localhost:7295", start(t, "file://"+t.TempDir()).URL)
	got := output(t, exec.Command("sh", "-c", script))

	shown := regexp.QuoteMeta(strings.TrimSpace(blocks(t, "guides/http.md", "text", "{")[0]))
	want := regexp.MustCompile(`_ms":\d+|token":\d+`).ReplaceAllStringFunc(shown, func(field string) string {
		return strings.TrimRight(field, "0123456789") + `\d+`
	})
	if !regexp.MustCompile("^" + strings.ReplaceAll(want, "…", ".+") + "$").MatchString(strings.TrimSpace(got)) {
		t.Errorf("got\n%s\nwant the output that the guide shows", got)
	}
}

func TestTheServeGuideShowsRealOutput(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "curl", "curl", "openssl")
	const page = "guides/serve.md"
	dir := t.TempDir()
	shell := func(script string) string {
		cmd := exec.Command("sh", "-c", script)
		cmd.Dir = dir
		return strings.TrimSpace(output(t, cmd))
	}
	shell(blocks(t, page, "sh", "grep")[0])
	shell("cat >rights <<'EOF'\n" + blocks(t, page, "text", "billing:")[0] + "EOF")
	flags := change(t, blocks(t, page, "sh", "pawl serve")[0], "pawl serve --listen :7295", "", " users", " "+dir+"/users", " rights", " "+dir+"/rights")
	request := change(t, blocks(t, page, "sh", "curl")[0], "http://localhost:7295", start(t, "mem://", strings.Fields(flags)...).URL)

	if got, want := shell(request), strings.TrimSpace(blocks(t, page, "text", "{")[0]); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if got := shell(change(t, request, "deploy/shop", "invoice/42")); !strings.Contains(got, `"handle"`) {
		t.Errorf("for an invoice: got %s, want a grant", got)
	}
}

func TestTheStatementOfTheDocumentRefusesALateWrite(t *testing.T) {
	t.Parallel()
	const late, next = 1797851000428621, 1797851000428622
	testserver.Require(t, "postgres", "psql")
	server := testserver.SharedPostgres(t)
	host, port, _ := strings.Cut(server.Addr, ":")
	psql := func(sql string, args ...string) string {
		cmd := exec.Command("psql", append([]string{"-h", host, "-p", port, "-U", "postgres", "-v", "ON_ERROR_STOP=1"}, args...)...)
		cmd.Stdin = strings.NewReader(sql)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("psql: %v\n%s", err, out)
		}
		return strings.TrimSpace(string(out))
	}
	table, err := exec.Command(pawl, "fence", "sql", "--dialect", "postgres").Output()
	if err != nil {
		t.Fatal(err)
	}
	psql(string(table) + "CREATE TABLE invoice (id int, paid bool); INSERT INTO invoice VALUES (42, false);")
	for _, c := range []struct {
		token uint64
		want  string
	}{{late, "UPDATE 1"}, {next, "UPDATE 1"}, {next, "UPDATE 1"}, {late, "UPDATE 0"}} {
		if got := psql(blocks(t, "reference/transactions.md", "sql", "WITH newest")[0], "-v", fmt.Sprint("token=", c.token)); got != c.want {
			t.Errorf("with the token %d: got %q, want %q", c.token, got, c.want)
		}
	}
}
