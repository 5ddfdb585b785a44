package main

import (
	"os/exec"
	"strings"
	"testing"
)

// A full disk has no room for locks. The test uses small tmpfs mounts, from 32 KiB up, in a separate
// mount namespace.
func TestTheDoctorFindsAFullDisk(t *testing.T) {
	t.Parallel()
	if !hasNamespaces() {
		t.Skip("needs the right to make namespaces")
	}
	const script = `mount -t tmpfs -o size="$2" none "$1" && exec pawl doctor --url "file://$1"`
	for size, want := range map[string]string{"32k": "FAIL     FILE-SPACE", "1m": "WARN     FILE-SPACE", "64m": "PASS     FILE-SPACE"} {
		text, _ := exec.Command("unshare", "--mount", "sh", "-c", script, "sh", t.TempDir(), size).CombinedOutput() // it exits 1 if a check fails
		if !strings.Contains(string(text), want) {
			t.Errorf("a disk of %s: got\n%s\nwant %s", size, text, want)
		}
	}
}
