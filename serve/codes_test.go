package serve_test

import (
	"io"
	"io/fs"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// The Python and Node packages decide by these codes whether a request may have had an effect.
func TestAnErrorHasItsCode(t *testing.T) {
	shared, private := serve.Options{}, serve.Options{Explain: error.Error}
	for _, options := range []serve.Options{shared, private} {
		synctest.Test(t, func(t *testing.T) {
			hasCode := func(code string, got object) {
				t.Helper()
				if got["code"] != code {
					t.Errorf("got %v, want the code %s", got, code)
				}
			}
			b := &backendtest.Faulty{Backend: memory.New(nil)}
			h := newHandler(t, b, &options)
			mutex := object{"handle": want(t, 200, h, "POST", "/v1/acquire", object{"key": "mutex"})["handle"]}
			once := object{"handle": want(t, 200, h, "POST", "/v1/acquire", object{"key": "once", "every_ms": 1000})["handle"]}

			time.Sleep(time.Hour)
			hasCode("lost", want(t, 410, h, "POST", "/v1/release", mutex))

			cutOff := request("POST", "/v1/release", mutex)
			cutOff.Body = io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))
			_, got := do(t, h, cutOff)
			hasCode("not_done", got)

			for _, refusal := range []error{driver.ErrRefused, driver.ErrClosed, retry.Mark(driver.ErrRefused, retry.ErrEnding)} {
				b.Fail(refusal)
				hasCode("not_done", want(t, 503, h, "POST", "/v1/release", mutex))
			}
			b.Fail(io.EOF) // The release of a once reads the key first.
			hasCode("not_done", want(t, 502, h, "POST", "/v1/release", once))
			slow := newHandler(t, backendtest.NewLimited(memory.New(nil), 1, 2*time.Second), &options)
			hasCode("not_done", burst(t.Context(), t, slow, 20, 0)()[503][0])

			b.Fail(fs.ErrPermission)
			hasCode("denied", want(t, 502, h, "POST", "/v1/acquire", object{"key": "mutex", "id": uuid1}))

			h.Close()
			hasCode("stopping", want(t, 503, h, "POST", "/v1/release", mutex))
		})
	}
}
