package kubernetes

import (
	"strings"

	"github.com/pawlock/pawl/internal/kubename"
	"github.com/pawlock/pawl/internal/storehttp"
)

const hashedPrefix = "pawl-"

// leaseName leaves a key as it is if a Lease can have that name, so that other programs find it.
// A key that looks like a hashed name is hashed too, or it would share the Lease of another key.
func leaseName(key string) string {
	if kubename.IsLease(key) && !looksHashed(key) {
		return key
	}
	return hashedPrefix + storehttp.Name(key, 40)
}

func looksHashed(name string) bool {
	_, hashed := storehttp.CutHash(name)
	return hashed && strings.HasPrefix(name, hashedPrefix)
}
