// Package probe asks a Redis server whether it may be a node of a quorum.
package probe

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/failure"
)

// ConfigLife is how long a server keeps the configuration of a quorum after the last
// probe. Clients probe once a minute, so the configuration outlives all leases shorter
// than a day.
const ConfigLife = 24 * time.Hour

// keepConfig writes the configuration ARGV[1] to KEYS[1] if there is none. If KEYS[1]
// already has the same configuration, it lives for ARGV[2] ms more. The script returns
// the configuration that is there. Another configuration ends by itself when its clients
// have been gone long enough.
const keepConfig = `local config = redis.call('GET', KEYS[1]) or ARGV[1]
if config == ARGV[1] then redis.call('SET', KEYS[1], config, 'PX', ARGV[2]) end
return config`

// Ask returns the facts of a server, and leaves config there if it has none. The function
// info sends INFO without an argument, because Redis 6 takes no list of sections.
func Ask(ctx context.Context, on redis.Evaluator, info func(context.Context) (string, error), prefix, config string) (driver.Facts, error) {
	text, err := info(ctx)
	if err != nil {
		return driver.Facts{}, failure.Explain("probe", failure.AtFirst(err))
	}
	f := driver.Facts{
		Server:  infoField(text, "run_id"),
		Replica: infoField(text, "role") != "master",
		Cluster: infoField(text, "cluster_enabled") == "1",
	}
	if f.Server == "" {
		return driver.Facts{}, fmt.Errorf("%w: probe: the server does not report its run ID", driver.ErrUnsupported)
	}
	if f.Replica || f.Cluster {
		return f, nil
	}
	kept, err := on.Eval(ctx, keepConfig, []string{"pawl.quorum:" + prefix}, config, ConfigLife.Milliseconds())
	if err != nil {
		return driver.Facts{}, failure.Explain("probe", err)
	}
	f.Config = fmt.Sprint(kept)
	return f, nil
}

// infoField returns a field of the answer to INFO.
func infoField(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
