package serve

import (
	"fmt"
	"net/http"
)

// Limits on the number of concurrent long-running requests per server.
const (
	maxStreams = 2000
	maxWaiters = 10000
)

func tooMany(limit int, what string) answer {
	return failure(http.StatusServiceUnavailable, fmt.Sprintf("this server has reached its limit of %d %s: use another server, or try again", limit, what))
}
