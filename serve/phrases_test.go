package serve_test

import (
	"io"
	"io/fs"
	"regexp"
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

// The Python and Node packages of 0.21.0 match these five phrases, and later ones read the code. If a
// phrase fails, restore the server's wording: a change to the packages reaches no installed copy.
func TestAnErrorHasItsCodeAndThePhraseThatReleasedPackagesMatch(t *testing.T) {
	const (
		stopping    = `^this server is stopping`
		incomplete  = `^the request did not arrive completely$`
		nothingDone = `^.*nothing was done\. Try again$`
		denied      = `does not permit it to this server`
		secondTry   = `If this was your second try, the first has released the lock\. If not, somebody`
	)
	codes := map[string]string{stopping: "stopping", incomplete: "not_done", nothingDone: "not_done", denied: "denied", secondTry: "lost"}
	shared, private := serve.Options{}, serve.Options{Explain: error.Error}
	for _, options := range []serve.Options{shared, private} {
		synctest.Test(t, func(t *testing.T) {
			says := func(phrase string, got object) {
				t.Helper()
				if text, _ := got["error"].(string); !regexp.MustCompile(phrase).MatchString(text) {
					t.Errorf("got %q, want a match of %s", text, phrase)
				}
				if got["code"] != codes[phrase] {
					t.Errorf("got %v, want the code %s", got, codes[phrase])
				}
			}
			b := &backendtest.Faulty{Backend: memory.New(nil)}
			h := newHandler(t, b, &options)
			mutex := object{"handle": want(t, 200, h, "POST", "/v1/acquire", object{"key": "mutex"})["handle"]}
			once := object{"handle": want(t, 200, h, "POST", "/v1/acquire", object{"key": "once", "every_ms": 1000})["handle"]}

			time.Sleep(time.Hour)
			says(secondTry, want(t, 410, h, "POST", "/v1/release", mutex))

			cutOff := request("POST", "/v1/release", mutex)
			cutOff.Body = io.NopCloser(iotest.ErrReader(io.ErrUnexpectedEOF))
			_, got := do(t, h, cutOff)
			says(incomplete, got)

			for _, refusal := range []error{driver.ErrRefused, driver.ErrClosed, retry.Mark(driver.ErrRefused, retry.ErrEnding)} {
				b.Fail(refusal)
				says(nothingDone, want(t, 503, h, "POST", "/v1/release", mutex))
			}
			b.Fail(io.EOF) // The release of a once reads the key first.
			says(nothingDone, want(t, 502, h, "POST", "/v1/release", once))
			slow := newHandler(t, backendtest.NewLimited(memory.New(nil), 1, 2*time.Second), &options)
			says(nothingDone, burst(t.Context(), t, slow, 20, 0)()[503][0])

			b.Fail(fs.ErrPermission)
			says(denied, want(t, 502, h, "POST", "/v1/acquire", object{"key": "mutex", "id": uuid1}))

			h.Close()
			says(stopping, want(t, 503, h, "POST", "/v1/release", mutex))
		})
	}
}
