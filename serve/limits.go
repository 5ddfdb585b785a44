package serve

import (
	"fmt"
	"net/http"
)

// How many requests that take long a server answers at once.
const (
	maxStreams = 2000
	maxWaiters = 10000
)

func tooMany(limit int, what string) answer {
	return failure(http.StatusServiceUnavailable, fmt.Sprintf("this server has %d %s, which is its limit: ask another one, or try again", limit, what))
}
