package storehttp

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// Slug returns the first n bytes of key in lower case, with a dash for all but letters and digits.
// The slug of a prefix is a prefix of the slug.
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

// Name returns the slug of key, and a hash that keeps two keys apart. Stores keep these names, so
// they can never change.
func Name(key string, n int) string {
	sum := sha256.Sum256([]byte(key))
	return fmt.Sprintf("%s-%x", Slug(key, n), sum[:16])
}

// CutHash returns the slug in a name, and whether name ends with a hash as those of Name do.
func CutHash(name string) (slug string, ok bool) {
	dash := strings.LastIndexByte(name, '-')
	if hash := name[dash+1:]; dash < 0 || len(hash) != 32 || strings.Trim(hash, "0123456789abcdef") != "" {
		return "", false
	}
	return name[:dash], true
}
