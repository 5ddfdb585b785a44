package zookeeper

import "github.com/pawlock/pawl/internal/lockstep"

// If this line does not compile, run: go get github.com/pawlock/pawl/...@VERSION
const _ = lockstep.UpgradeAllPawlModulesTogetherV4
