package file_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/file"
	"github.com/pawlock/pawl/internal/testkit/periodtest"
)

func TestAClaimUnderWhichNobodyWorksAgesByTheWallClockAfterAReboot(t *testing.T) {
	for how, take := range map[string]func(*testing.T, driver.Backend) error{
		"kept": func(t *testing.T, b driver.Backend) error {
			c := mutex("k", "a")
			c.Grant, c.Keep = acquire(t, b, c), day
			return b.Release(t.Context(), c)
		},
		"local": func(t *testing.T, b driver.Backend) error {
			c := lasting("a")
			c.Local = true
			c.Grant = acquire(t, b, c)
			return second(b.Renew(t.Context(), c))
		},
	} {
		for _, boot := range []string{"boot", file.UnknownBoot} {
			for off, passed := range map[time.Duration]time.Duration{
				-1000 * day: time.Minute, -time.Hour: 0, 0: time.Minute, 9 * time.Hour: 9*time.Hour + time.Minute,
			} {
				t.Run(fmt.Sprint(how, "/", boot, "/", off), func(t *testing.T) {
					dir, m := inMemory(t), newMachine(boot)
					wantErr(t, how, take(t, m.open(t, dir)), nil)
					if bytes.HasPrefix(imageOf(t, dir), []byte("pawl-lock 1 ")) {
						t.Error("got the format whose claims older programs drop after a reboot")
					}
					m = m.reboot(off)
					m.sleep(time.Minute)
					b := m.open(t, dir)
					if file.Remove(b, "k") {
						t.Fatal("a sweep has removed the record")
					}
					if h := holdersOf(t, b); len(h) != 1 || h[0].Age != passed || h[0].Done != (how == "kept") {
						t.Errorf("got %+v, want that claim since %v", h, passed)
					}
					wantLeft(t, b, day-passed)
					m.sleep(day - passed - 1)
					wantLeft(t, b, 1)
					m.sleep(1)
					acquire(t, b, mutex("k", "b"))
				})
			}
		}
	}
}

// startJob is a new process that begins a period of 22 hours.
func startJob(t *testing.T, m *machine, dir string) (*pawl.Lease, error) {
	client, err := pawl.New(m.open(t, dir), &pawl.Options{TTL: time.Hour})
	wantErr(t, "New", err, nil)
	t.Cleanup(func() { client.Close() })
	return client.Once("k", periodtest.Interval(22*time.Hour)).Lock().TryAcquire(t.Context())
}

func TestADailyJobRunsOnceADayOnAMachineThatIsOffAtNight(t *testing.T) {
	dir, m := inMemory(t), newMachine("boot")
	for n := range 60 {
		m.sleep(time.Hour)
		lease, err := startJob(t, m, dir)
		if err != nil {
			t.Fatalf("day %d: got %v, want a run", n, err)
		}
		running := imageOf(t, dir)
		wantErr(t, "Release", lease.Release(t.Context()), nil)
		if n%7 == 3 { // the power fails during the run
			wantErr(t, "WriteFile", os.WriteFile(filepath.Join(dir, file.RecordName("k")), running, 0o600), nil)
		}
		m = m.reboot(time.Hour)
		if n%2 == 0 {
			wantErr(t, "a second run on that day", second(startJob(t, m, dir)), driver.ErrHeld)
		}
		m = m.reboot(22 * time.Hour)
		m.boot = fmt.Sprint("day", n)
	}
}

func TestNoWallClockEndsADetachedPeriod(t *testing.T) {
	dir, m := inMemory(t), newMachine("boot")
	lease, err := startJob(t, m, dir)
	wantErr(t, "the run", err, nil)
	wantErr(t, "Detach", second(lease.Detach(t.Context())), nil)
	wantErr(t, "a second run", second(startJob(t, m.reboot(1000*day), dir)), driver.ErrHeld)
}

func TestOnlyTheKeptShareOfAKeyAgesByTheWallClockAfterAReboot(t *testing.T) {
	const off = 9 * time.Hour
	dir, m := inMemory(t), newMachine("boot")
	b := m.open(t, dir)
	for _, id := range []string{"before", "kept", "behind"} {
		c := lasting(id)
		c.Capacity = 3
		c.Grant = acquire(t, b, c)
		if id == "kept" {
			c.Keep = day
			wantErr(t, "Release", b.Release(t.Context(), c), nil)
		}
	}
	got := make(map[string]time.Duration)
	for _, h := range holdersOf(t, m.reboot(off).open(t, dir)) {
		got[h.ID] = h.Left
	}
	if want := map[string]time.Duration{"before": day, "kept": day - off, "behind": day}; !maps.Equal(got, want) {
		t.Errorf("time left: got %v, want %v", got, want)
	}
}

func TestAFinishedPeriodEndsAfterARebootThatGoesUnnoticed(t *testing.T) {
	for _, released := range []bool{true, false} {
		dir, m := inMemory(t), newMachine(file.UnknownBoot)
		b, c := m.open(t, dir), lasting("a")
		c.Grant, c.Keep = acquire(t, b, c), day
		left := day - time.Hour // a holder that may still be working ages only by the uptime
		if released {
			wantErr(t, "Release", b.Release(t.Context(), c), nil)
			left = day - 11*time.Hour
		}
		m = m.reboot(9 * time.Hour)
		m.sleep(2 * time.Hour) // an hour more than the uptime of the last write
		wantLeft(t, m.open(t, dir), left)
	}
}
