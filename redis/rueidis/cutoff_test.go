package rueidis_test

import (
	"testing"

	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

func TestAClientLeavesASentinelMasterThatIsCutOffFromItsPeers(t *testing.T) {
	t.Parallel()
	redistest.CutOffSentinel(t, adapter.Opener())
}

func TestAClientStaysOnASoundSentinelMaster(t *testing.T) {
	t.Parallel()
	redistest.SoundMaster(t, adapter.Opener())
}

func TestAClientLeavesASentinelThatFallsSilentWithItsMaster(t *testing.T) {
	t.Parallel()
	redistest.SilentSentinel(t, adapter.Opener())
}

func TestAClientStaysOnItsMasterWhileItsSentinelStalls(t *testing.T) {
	t.Parallel()
	redistest.StalledSentinel(t, adapter.Opener())
}

func TestASentinelMastersGrantsCountOnlyWhileItIsConfirmed(t *testing.T) {
	t.Parallel()
	redistest.ConfirmedMaster(t, adapter.Opener())
}
