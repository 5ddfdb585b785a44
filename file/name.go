package file

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
)

// A file name's prefix says which kind of file it is. The rest of a record's name encodes its key. All
// names are lower-case ASCII, so that no file system treats two of them as equal. The prefixes also
// keep them from being Windows device names.
const (
	plainPrefix = "lock-" // a record; followed by the escaped key
	hashPrefix  = "hash-" // a record whose key is too long for a file name; followed by the key's SHA-256
	newPrefix   = "new-"  // a record that is still being created
	alivePrefix = "alive-"
	floorName   = "floor"
)

// maxName is the maximum length of a file name. It fits eCryptfs, the most restrictive common file
// system.
const maxName = 140

// recordName returns the name of key's record file. Two keys get the same name only if they have the
// same SHA-256. The record itself always contains the full key.
func recordName(key string) string {
	if name := plainPrefix + escape(key); len(name) <= maxName {
		return name
	}
	sum := sha256.Sum256([]byte(key))
	return hashPrefix + hex.EncodeToString(sum[:])
}

// keyOf returns the key that a record file's name encodes, or "" if the name is a hash. The result ok
// is false if name is not the name of a record.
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
			break // too long already: recordName will hash the key instead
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

// literal reports whether c appears unescaped in a file name. Upper-case letters are escaped, because
// some file systems ignore case. A dot is escaped, because Windows drops it from the end of a name.
func literal(c byte) bool {
	lower := 'a' <= c && c <= 'z'
	digit := '0' <= c && c <= '9'
	return lower || digit || c == '-' || c == '_'
}
