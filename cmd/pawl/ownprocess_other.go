//go:build !linux

package main

// blankOwnEnvironment does nothing, because only Linux says where the environment is.
func blankOwnEnvironment(func(environ []string) []string) error { return nil }
