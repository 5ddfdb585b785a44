// Package coretest has the tests of package pawl that use only its public API. The examples, and the
// tests of unexported code, are next to the source. To measure coverage, run:
//
//	go test -coverpkg=. . ./internal/coretest
package coretest
