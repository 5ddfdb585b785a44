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

func TestTheFirstRequestOfTheDocument(t *testing.T) {
	t.Parallel()
	testserver.Require(t, "curl", "curl")
	command := change(t, blocks(t, "guides/http.md", "sh", "curl")[0], "http://localhost:7295", start(t, "file://"+t.TempDir()).URL)
	out, err := exec.Command("sh", "-c", command).Output()
	if err != nil || !regexp.MustCompile(`^{"key":"invoice/42","token":[0-9]+,"left_ms":29[0-9]+,"waited_ms":[0-9]+,"handle":"pawl1\.[^"]+"}\n$`).Match(out) {
		t.Errorf("got %s and %v, want the answer that the document shows", out, err)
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
