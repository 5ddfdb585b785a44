package storehttp

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// Slug returns the first n bytes of key in lower case, with each byte that is not a letter or a digit
// replaced by a dash. The slug of a key's prefix is a prefix of the key's slug.
func Slug(key string, n int) string {
	b := []byte(key[:min(len(key), n)])
	for i, c := range b {
		switch {
		case 'A' <= c && c <= 'Z':
			b[i] += 'a' - 'A'
		case (c < 'a' || c > 'z') && (c < '0' || c > '9'):
			b[i] = '-'
		}
	}
	return string(b)
}

// Name returns the [Slug] of the first n bytes of key, followed by a hash that makes it unique. Stores
// keep locks under these names, so this function must never change.
func Name(key string, n int) string {
	sum := sha256.Sum256([]byte(key))
	return fmt.Sprintf("%s-%x", Slug(key, n), sum[:16])
}

// CutHash returns name without its hash suffix, and whether it had a suffix of the form that [Name]
// appends.
func CutHash(name string) (slug string, ok bool) {
	dash := strings.LastIndexByte(name, '-')
	if hash := name[dash+1:]; dash < 0 || len(hash) != 32 || strings.Trim(hash, "0123456789abcdef") != "" {
		return "", false
	}
	return name[:dash], true
}
