// Package sample has the name of another package.
package sample

import "testing"

func TestOther(t *testing.T) { t.Log("ran other") }
