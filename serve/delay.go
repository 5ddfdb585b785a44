package serve

import (
	"cmp"
	"errors"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A pauseDelay is the time in which a pause has refused the attempts of one request. The caller can't see
// that otherwise, and needs it for its metrics and its wait limit.
type pauseDelay struct {
	began  time.Time // the first refusal; zero if there was none
	until  time.Time // the pause is known to last until then
	reason driver.PauseReason
}

// note records the result of an attempt.
func (d *pauseDelay) note(err error) {
	pause, paused := errors.AsType[*driver.Pause](err)
	if !paused {
		return
	}
	now := time.Now()
	if d.began.IsZero() {
		d.began = now
	}
	d.until = now.Add(pause.AtLeast)
	d.reason = cmp.Or(pause.Reason, driver.PauseExplicit)
}

// A shownDelay is a pauseDelay in a response.
type shownDelay struct {
	Ago   int64 `json:"began_ago_ms"`
	Lasts int64 `json:"lasts_ms"`
}

// addTo returns a with the delay, if there was one.
func (d *pauseDelay) addTo(a answer) answer {
	if d.began.IsZero() {
		return a
	}
	shown := &shownDelay{time.Since(d.began).Milliseconds(), d.until.Sub(d.began).Milliseconds()}
	switch body := a.body.(type) {
	case acquired:
		body.Pause, body.PauseReason = shown, d.reason
		a.body = body
	case busy:
		body.Pause, body.PauseReason = shown, d.reason
		a.body = body
	case problem:
		body.Pause = shown
		a.body = body
	}
	return a
}
