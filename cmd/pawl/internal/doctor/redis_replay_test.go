package doctor_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestTheDefaultUserMustBeAbleToReplayLocks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version, permissions string
		survives             bool
	}{
		{"", "~* +@all", true},
		{"", "~* +@all -@write", false},
		{"", "~cache:* +@all", false},
		{"8", "~* +@all -@write", true},
	} {
		t.Run(c.version+" "+c.permissions, func(t *testing.T) {
			t.Parallel()
			s := testserver.StartRedis(t, testserver.RedisOptions{Version: c.version, Args: strings.Fields(
				"--appendonly yes --appendfsync always --user locker on >secret ~* &* +@all --user default on nopass " + c.permissions)})
			url := "redis://locker:secret@" + s.Addr + "?quarantine=off"
			r := examine(t, url)
			if got := exclusion(r, doctor.Restart); (got == doctor.Yes) != c.survives {
				t.Errorf("got exclusion after a restart %s", got)
			}
			if c.survives {
				expect(t, r, "REDIS-AOF", doctor.Pass)
				return
			}
			_, advice, _ := strings.Cut(expect(t, r, "REDIS-AOF", doctor.Warn), ": ")
			run(t, s, advice)
			expect(t, examine(t, url), "REDIS-AOF", doctor.Pass)
		})
	}
}
