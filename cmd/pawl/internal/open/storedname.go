package open

import (
	"cmp"
	"regexp"

	"github.com/pawlock/pawl/internal/percent"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/storeurl"
)

// LockName returns the lock that a name stands for if it was copied from the store's own tools,
// such as deploy for the Redis key lock:deploy. It returns any other name unchanged. The result is
// only good for a hint, because lock:deploy is a valid lock name too.
func LockName(u *storeurl.URL, stored string) string {
	for _, form := range storedForms(u) {
		pattern, err := regexp.Compile("^" + form + "$")
		if err != nil { // the prefix is not UTF-8
			break
		}
		if match := pattern.FindStringSubmatch(stored); match != nil {
			return percent.Decode(match[1])
		}
	}
	return stored
}

// storedForms returns patterns for the names in a store, each of which captures the escaped lock
// name. The other stores keep a lock name unchanged, or hash it.
func storedForms(u *storeurl.URL) []string {
	switch StoreOf(u).Schemes[0].Name {
	case "redis":
		lock := regexp.QuoteMeta(cmp.Or(u.Get("prefix"), redis.DefaultPrefix)) + `(.*)`
		return []string{lock, `pawl\.\w+:\{` + lock + `\}`, `pawl\.\w+:` + lock}
	case "etcd":
		return []string{regexp.QuoteMeta(u.Path) + `([^/]*)(?:/[0-9a-f]{12,16})?`}
	case "zk":
		return []string{regexp.QuoteMeta(cmp.Or(u.Path, "/pawl")) + `/([^/]*)(?:/_c_.*)?`}
	case "file":
		return []string{`(?:` + regexp.QuoteMeta(u.Path) + `/?)?lock-(.*)`}
	}
	return nil
}
