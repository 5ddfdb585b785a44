package kubernetes

import (
	"strings"

	"github.com/pawlock/pawl/internal/kubename"
	"github.com/pawlock/pawl/internal/storehttp"
)

const hashedPrefix = "pawl-"

// leaseName returns the name of key's Lease. A key that is a valid Lease name is used unchanged, so
// that other programs can find the Lease. Any other key is hashed. A key that looks like a hashed name
// is hashed too, because it could otherwise share a Lease with another key.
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
