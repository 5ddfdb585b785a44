package multiplex

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
)

func TestAnOversizedLineIsNotKeptInMemory(t *testing.T) {
	in := bufio.NewReader(strings.NewReader(strings.Repeat("x", 4*maxLine) + "\n"))
	if line, err := readLine(in); err != nil || len(line) > maxLine+in.Size() {
		t.Errorf("got %d bytes and %v, want little more than %d", len(line), err, maxLine)
	}
}

// A message must say exactly what its line says, and a refusal must go to the ID of that line.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{"1 /v1/renew Pawl-Detach {\"handle\": \"h\"}\n1\n2 / - cut", "\n0\n01\n+1\n1 \n1 /  \n", "18446744073709551616 / - \xff\r\n"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, input string) {
		if len(input) > maxLine {
			return
		}
		in := bufio.NewReaderSize(strings.NewReader(input), 16)
		lines := strings.Split(input, "\n")
		for _, want := range lines[:len(lines)-1] {
			line, err := readLine(in)
			if line != want || err != nil {
				t.Fatalf("got %q and %v, want %q", line, err, want)
			}
			m, refused := parse(line)
			var fits bool
			switch {
			case m.id == 0:
				fits = refused != nil && m == message{}
			case refused != nil:
				fits = m == message{id: m.id} && strings.HasPrefix(line, fmt.Sprint(m.id, " "))
			case m.cancel:
				fits = line == fmt.Sprint(m.id)
			default:
				fits = line == fmt.Sprintf("%d %s %s %s", m.id, m.path, m.header, m.body) && m.path[0] == '/'
			}
			if !fits {
				t.Fatalf("got %+v and %v, want what %q says", m, refused, line)
			}
		}
		if line, err := readLine(in); err == nil {
			t.Fatalf("got %q, want no line after the last line break", line)
		}
	})
}
