// Package input reads files and values as people save and paste them.
package input

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"

	"golang.org/x/text/unicode/norm"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// Read returns the bytes of a file. It refuses one of more than limit bytes, because a
// part of a file may mean something else than the whole.
func Read(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%s is larger than the limit of %d KiB: shorten it, or name another file", plain.Text(name), limit>>10)
	}
	return b, err
}

// Text returns the text of a file without its byte order mark, and with LF at the ends of
// lines. It decodes UTF-16, which PowerShell writes.
func Text(b []byte) string {
	text := string(b)
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if len(b) == 0 || len(b)%2 != 0 || order.Uint16(b) != 0xfeff {
			continue
		}
		units := make([]uint16, len(b)/2)
		for i := range units {
			units[i] = order.Uint16(b[2*i:])
		}
		text = string(utf16.Decode(units))
	}
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(strings.TrimPrefix(text, "\ufeff"))
}

// Trim returns s without the blanks, ends of lines and invisible marks around it.
func Trim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) })
}

// Path trims a path, unless a file has that very name: it may have state in it.
func Path(name string) string {
	if _, err := os.Lstat(name); err == nil || Trim(name) == "" {
		return name
	}
	return Trim(name)
}

// Lookalike returns the name that a reader takes name for, and how they differ. If name
// is what it seems, why is empty.
func Lookalike(name string) (clean, why string) {
	trimmed := Trim(name)
	visible := strings.NewReplacer("\r", "", "\ufeff", "", "\u200b", "", "\u00ad", "", "\u00a0", " ").Replace(trimmed)
	clean = norm.NFC.String(visible)
	switch {
	case trimmed != name:
		why = "has a blank or an invisible character at an end"
	case visible != name:
		why = "has an invisible character"
	case clean != name:
		why = "is not in Unicode form NFC"
	}
	return clean, why
}
