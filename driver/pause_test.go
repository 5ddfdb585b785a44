package driver_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

func TestAPauseIsToldInWholeSeconds(t *testing.T) {
	for left, want := range map[time.Duration]string{
		0:                         "in quarantine until it is reseeded: ",
		time.Millisecond:          "in quarantine for 1s more: ",
		26_317 * time.Millisecond: "in quarantine for 27s more: ",
		2 * time.Minute:           "in quarantine for 2m0s more: ",
	} {
		err := &driver.Pause{Left: left}
		if !strings.HasPrefix(err.Error(), want) || !errors.Is(err, driver.ErrRefused) {
			t.Errorf("got %q, want a refusal that begins with %q", err, want)
		}
	}
}

func TestOnlyANewServersErrorMentionsTheWayToTurnPausesOff(t *testing.T) {
	for _, reason := range []driver.PauseReason{driver.PauseExplicit, driver.PauseNew, driver.PauseGrace,
		driver.PauseAbsent, driver.PauseLost, driver.PauseSnapshot, driver.PausePartition} {
		pause := &driver.Pause{Left: time.Second, Reason: reason}
		if strings.Contains(pause.Error(), "quarantine=off") != (reason == driver.PauseNew) {
			t.Errorf("got the error %q", pause)
		}
		if text := pause.String(); strings.Contains(text, "quarantine=off") || !strings.Contains(text, ": the server ") {
			t.Errorf("got %q for operators, want a reason in words, and no advice", text)
		}
	}
}
