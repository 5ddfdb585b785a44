package main

import (
	"fmt"
	"strconv"

	"github.com/pawlock/pawl/cmd/pawl/internal/input"
)

// An attemptsFlag is the value of --concurrent-attempts.
type attemptsFlag int

// String implements pflag.Value.
func (f *attemptsFlag) String() string { return strconv.Itoa(int(*f)) }

// Set implements pflag.Value.
func (f *attemptsFlag) Set(s string) error {
	n, err := strconv.Atoi(input.Trim(s))
	if err != nil || n < 0 {
		return fmt.Errorf("%q is not a number of concurrent attempts: use a positive integer, or 0 for the store's default", s)
	}
	*f = attemptsFlag(n)
	return nil
}

// Type implements pflag.Value.
func (f *attemptsFlag) Type() string { return "int" }
