package rueidis_test

import (
	"testing"

	"github.com/pawlock/pawl/redis/internal/redistest"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

func TestServersThatAreOnlyLikeRedis(t *testing.T) {
	t.Parallel()
	redistest.Lookalikes(t, adapter.Opener())
}

func TestLocksWorkInFIPSMode(t *testing.T) {
	t.Parallel()
	redistest.FIPS(t, adapter.Opener())
}

func TestTransientErrorsAreReportedAsTransient(t *testing.T) {
	t.Parallel()
	redistest.ShortTroubles(t, adapter.Opener())
}

func TestAChangedPasswordIsUsed(t *testing.T) {
	t.Parallel()
	redistest.Passwords(t, adapter.Opener())
}

func TestRentedSentinels(t *testing.T) {
	t.Parallel()
	redistest.RentedSentinels(t, adapter.Opener())
}

func TestANewConnectionUsesTheCurrentCA(t *testing.T) {
	t.Parallel()
	redistest.NewCA(t, adapter.Opener(), "rediss", "rediss+sentinel")
}
