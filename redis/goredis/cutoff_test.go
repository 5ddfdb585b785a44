package goredis_test

import (
	"testing"

	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

func TestAClientLeavesASentinelMasterThatIsCutOffFromItsPeers(t *testing.T) {
	t.Parallel()
	redistest.CutOffSentinel(t, adapter.Opener())
}

func TestAClientStaysOnASoundSentinelMaster(t *testing.T) {
	t.Parallel()
	redistest.SoundMaster(t, adapter.Opener())
}

func TestAClientLeavesAClusterMasterThatIsCutOffFromItsPeers(t *testing.T) {
	t.Parallel()
	redistest.CutOffCluster(t, adapter.Opener())
}

func TestAClientLeavesASentinelThatFallsSilentWithItsMaster(t *testing.T) {
	t.Parallel()
	redistest.SilentSentinel(t, adapter.Opener())
}

func TestASentinelMastersGrantsCountOnlyWhileItIsConfirmed(t *testing.T) {
	t.Parallel()
	redistest.ConfirmedMaster(t, adapter.Opener())
}
