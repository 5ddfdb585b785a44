// Package sample deliberately has the same name as another package.
package sample

import "testing"

func TestOther(t *testing.T) { t.Log("ran other") }
