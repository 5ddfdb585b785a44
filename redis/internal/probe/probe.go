// Package probe checks whether a Redis server can be used as a quorum node.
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

// ConfigLife is how long a server keeps the quorum's configuration after the last probe. Clients probe
// once a minute, so the configuration outlives any lease that is shorter than a day.
const ConfigLife = 24 * time.Hour

// keepConfig stores the configuration ARGV[1] in KEYS[1] if that key is missing or has the same
// value, with a TTL of ARGV[2] ms. It returns the stored configuration. A different configuration
// is left alone, and expires once its clients have stopped refreshing it.
const keepConfig = `local config = redis.call('GET', KEYS[1]) or ARGV[1]
if config == ARGV[1] then redis.call('SET', KEYS[1], config, 'PX', ARGV[2]) end
return config`

// Ask returns a server's facts, and stores config on it unless it already has a configuration. The
// function info must send INFO without arguments, because Redis 6 does not accept a list of
// sections.
func Ask(ctx context.Context, on redis.Evaluator, info func(context.Context) (string, error), prefix, config string) (driver.Facts, error) {
	text, err := info(ctx)
	if err != nil {
		return driver.Facts{}, failure.Explain("probe", failure.AtFirst(err))
	}
	f := driver.Facts{
		Server:  runID(text),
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

// infoField returns the named field of the INFO output, or "" if it is missing.
func infoField(info, name string) string {
	for line := range strings.Lines(info) {
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

// runID returns the run ID in info, or "". Some services give all their servers an ID of zeros.
func runID(info string) string {
	id := infoField(info, "run_id")
	if strings.Trim(id, "0") == "" {
		return ""
	}
	return id
}
