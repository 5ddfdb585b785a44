// Package topology contains only tests, which check which go-redis client types the adapter
// accepts.
//
// The tests have their own package because they embed those clients in structs. For each such
// struct Go compiles about a thousand methods, which takes longer than all other tests of the
// adapter.
package topology
