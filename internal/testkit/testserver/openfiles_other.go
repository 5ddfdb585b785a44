//go:build !unix

package testserver

import "math"

func openFileLimit() int { return math.MaxInt32 }
