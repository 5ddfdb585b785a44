package plain

import (
	"fmt"
	"strings"
	"unicode/utf16"
)

// Shell returns s as one word for PowerShell, so that what is printed can be pasted. Most words
// mean the same in cmd.exe, and none can leave its quotes there.
func Shell(s string) string {
	const bare = `abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./\:+=`
	splits := strings.HasPrefix(s, "-") && strings.ContainsAny(s, ".:") // PowerShell makes two words of -a.b
	if s != "" && strings.Trim(s, bare) == "" && !splits {
		return s
	}
	var quoted strings.Builder
	for _, r := range s {
		switch c := string(r); {
		case strings.Contains("$`“”„", c):
			quoted.WriteString("`" + c)
		case r == '"', Text(c) != c:
			for _, unit := range utf16.AppendRune(nil, r) {
				fmt.Fprintf(&quoted, "$([char]%#x)", unit)
			}
		default:
			quoted.WriteString(c)
		}
	}
	return `"` + quoted.String() + `"`
}
