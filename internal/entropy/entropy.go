// Package entropy provides random numbers for IDs. They come from the operating system, because
// math/rand keeps its state in memory, so that all copies of a memory snapshot get the same numbers.
package entropy

import (
	"crypto/rand"
	"encoding/binary"
)

// Uint64 returns 64 random bits.
func Uint64() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never returns an error: crypto/rand crashes the program instead
	return binary.BigEndian.Uint64(b[:])
}

// Int64 returns a random number that is not negative.
func Int64() int64 { return int64(Uint64() >> 1) }
