package goredis

import "github.com/pawlock/pawl/redis/internal/probe"

// ConfigLife is how long a server keeps a quorum's configuration after the last probe.
//
// Deprecated: [Probe] refreshes the configuration, so applications don't need this value.
const ConfigLife = probe.ConfigLife
