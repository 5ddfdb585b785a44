package goredis

import "github.com/pawlock/pawl/redis/internal/probe"

// ConfigLife is how long a server keeps the configuration of a quorum after the last probe.
//
// Deprecated: [Probe] keeps the configuration alive, so a program need not know this.
const ConfigLife = probe.ConfigLife
