package file

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// The beginning of a file's name says which kind of file it is. The rest of the name of a
// record is its key. All names are lower case ASCII, so that no file system mixes up two
// of them, and no name is a device on Windows.
const (
	plainPrefix = "lock-" // the key, escaped
	hashPrefix  = "hash-" // SHA-256 of a key that is too long for a name
	newPrefix   = "new-"  // a record that is being made
	alivePrefix = "alive-"
	floorName   = "floor"
)

// maxName is the longest name on the strictest common file system, eCryptfs.
const maxName = 140

// recordName returns the name of the record file of key. Two keys share a name only if
// their SHA-256 is the same. The record has the whole key.
func recordName(key string) string {
	if name := plainPrefix + escape(key); len(name) <= maxName {
		return name
	}
	sum := sha256.Sum256([]byte(key))
	return hashPrefix + hex.EncodeToString(sum[:])
}

// keyOf returns the key whose record file is called name, or "" if only the record has
// it. It reports whether name belongs to a record.
func keyOf(name string) (key string, ok bool) {
	if strings.HasPrefix(name, hashPrefix) {
		return "", len(name) == len(hashPrefix)+2*sha256.Size
	}
	rest, ok := strings.CutPrefix(name, plainPrefix)
	if !ok {
		return "", false
	}
	key, ok = unescape(rest)
	return key, ok && key != "" && recordName(key) == name
}

func escape(key string) string {
	var b strings.Builder
	for i := range len(key) {
		if c := key[i]; literal(c) {
			b.WriteByte(c)
		} else {
			b.WriteByte('%')
			b.WriteString(hex.EncodeToString([]byte{c}))
		}
		if b.Len() > maxName {
			break // recordName hashes it
		}
	}
	return b.String()
}

func unescape(s string) (string, bool) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '%' {
			b.WriteByte(s[i])
			continue
		}
		if i+2 >= len(s) {
			return "", false
		}
		c, err := hex.DecodeString(s[i+1 : i+3])
		if err != nil {
			return "", false
		}
		b.WriteByte(c[0])
		i += 2
	}
	return b.String(), true
}

// literal reports whether c stands for itself in a name. Upper case letters don't,
// because some file systems fold them. A dot does not, because Windows drops it at the
// end.
func literal(c byte) bool {
	lower := 'a' <= c && c <= 'z'
	digit := '0' <= c && c <= '9'
	return lower || digit || c == '-' || c == '_'
}
