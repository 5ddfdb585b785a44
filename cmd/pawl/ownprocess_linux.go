package main

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
)

// blankOwnEnvironment overwrites the values that scrub changes in the environment with which this process
// has started, and which its children can read in /proc. The Go runtime has its own copy.
func blankOwnEnvironment(scrub func(environ []string) []string) error {
	shown, err := os.ReadFile("/proc/self/environ")
	if err != nil {
		return nil // then the command can't read it either
	}
	kept := scrub(strings.Split(string(shown), "\x00"))
	blanked := bytes.Clone(shown)
	for entry := range bytes.SplitSeq(blanked, []byte{0}) {
		if _, value, _ := bytes.Cut(entry, []byte("=")); !slices.Contains(kept, string(entry)) {
			blank(value)
		}
	}
	if bytes.Equal(blanked, shown) {
		return nil
	}

	address, err := environmentAddress()
	if err != nil {
		return err
	}
	memory, err := os.OpenFile("/proc/self/mem", os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer memory.Close()
	found := make([]byte, len(shown))
	if _, err := memory.ReadAt(found, address); err != nil || !bytes.Equal(found, shown) {
		return errors.New("it is not where /proc says")
	}
	_, err = memory.WriteAt(blanked, address)
	return err
}

// environmentAddress returns env_start, field 50 of /proc/self/stat.
func environmentAddress() (int64, error) {
	stat, err := os.ReadFile("/proc/self/stat")
	if err != nil {
		return 0, err
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]) // from field 3, after the process name
	if len(fields) <= 50-3 {
		return 0, errors.New("/proc does not say where it is")
	}
	return strconv.ParseInt(string(fields[50-3]), 10, 64)
}
