package zookeeper

import (
	"fmt"
	"strings"
	"testing"
)

// Distinct keys never share a node, and each node name decodes to its key.
func TestNames(t *testing.T) {
	seen := make(map[string]string)
	for _, key := range []string{"a", "a/b", "a%2Fb", "/a", "a/", ".", "..", "...", "%2E", "%", "\x00", "😀", "zookeeper", "a.b", strings.Repeat("/", 64<<10)} {
		name := escape(key)
		if strings.ContainsAny(name, "/\x00") || name == "." || name == ".." {
			t.Errorf("escape(%.20q): got %.20q, which can't name a node", key, name)
		}
		if other, ok := seen[name]; ok {
			t.Errorf("%.20q and %.20q share a node", key, other)
		}
		seen[name] = key
		if got, ok := unescape(name); !ok || got != key {
			t.Errorf("unescape(%.20q): got %.20q, %v, want %.20q", name, got, ok, key)
		}
	}
	for _, name := range []string{"a%2", "a%zz", "%61", "a b"} {
		if key, ok := unescape(name); ok {
			t.Errorf("unescape(%q): got %q, want that it is none of ours", name, key)
		}
	}
}

// A node counts as a claim if its name ends in a sequence number, whichever program created it.
func TestClaimsEndInANumber(t *testing.T) {
	for name, want := range map[string]bool{
		"_c_x-lock-0000000000": true, "_c_x-lock-2147483647": true, "x__lock__0000000007": true,
		"_c_x-lock--2147483648": true, "_c_x-lock--000000005": true, // from servers whose counter overflows
		"config": false, "lock-1": false, "000000005": false, "": false,
	} {
		if got := sequential(name); got != want {
			t.Errorf("sequential(%q): got %v, want %v", name, got, want)
		}
	}
}

// Node names are stored data, so they must be the same in every release.
func TestTheNameOfEachByte(t *testing.T) {
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_~:."
	for c := range 256 {
		key := string([]byte{'k', byte(c)})
		want := key
		if !strings.Contains(plain, key[1:]) {
			want = fmt.Sprintf("k%%%02X", c)
		}
		if got := escape(key); got != want {
			t.Errorf("%q: got %q, want %q", key, got, want)
		}
	}
}
