package dashboard

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// forEachAction runs a subtest for each button that opens a dialog. done begins the news of its success.
func forEachAction(t *testing.T, test func(t *testing.T, action, done string)) {
	for action, done := range map[string]string{"Ask for release": "Release requested.", "Force release": "Released by force."} {
		t.Run(action, func(t *testing.T) { test(t, action, done) })
	}
}

func (s *site) release(t *testing.T, c driver.Claim) {
	t.Helper()
	if err := s.backend.Release(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// notices counts the release requests and forced releases that the store has accepted for key.
func (s *site) notices(t *testing.T, key string) int {
	t.Helper()
	state, err := s.backend.Inspect(t.Context(), key, driver.Query{Limit: 1})
	if err != nil {
		t.Fatal(err)
	}
	return len(state.Notices)
}

func TestADialogSaysThatItsHolderHasGoneOrChanged(t *testing.T) {
	forEachAction(t, func(t *testing.T, action, _ string) {
		s := start(t, memory.New(nil), serve.Operator)
		first := s.hold(t, "deploy", "web-1:1", time.Hour)
		p := s.open(t, "?key=deploy", 10)
		p.fill(action, "a rollback")
		s.release(t, first)
		p.see("The holder has gone, and nobody holds the key.")
		s.hold(t, "deploy", "web-2:2", time.Hour)
		p.see("The holder has changed. This one no longer has the key.")
		p.until("document.querySelector('dialog [type=submit]').disabled")
		if got := p.get("document.querySelector('dialog').innerText"); !strings.Contains(got, "web-1:1") || strings.Contains(got, "web-2") {
			t.Errorf("got the dialog %q, want it to name only web-1:1", got)
		}
		p.pictures("changed")
	})
}

func TestTheNextHolderIsSparedIfThePageMissesTheChange(t *testing.T) {
	forEachAction(t, func(t *testing.T, action, _ string) {
		s := start(t, memory.New(nil), serve.Operator)
		first := s.hold(t, "deploy", "web-1:1", time.Hour)
		p := s.open(t, "?key=deploy", 10, "409 (Conflict)")
		p.fill(action, "a rollback")
		s.stopReads(t)
		s.release(t, first)
		s.hold(t, "deploy", "web-2:2", time.Hour)

		p.press(action)
		p.see("The holder has changed. Nothing was done.")
		if got := s.notices(t, "deploy"); got != 0 {
			t.Errorf("got %d notices in the store, want none", got)
		}
	})
}

func TestARequestReachesOnlyTheReadersThatItsDialogNames(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.share(t, "catalog", "web-1:1", driver.Unlimited)
	s.share(t, "catalog", "web-2:2", driver.Unlimited)
	p := s.open(t, "?key=catalog", 10)
	p.fill("Ask all for release", "a rebuild")
	s.share(t, "catalog", "web-3:3", driver.Unlimited)
	p.see("3 readers")
	p.pictures("readers")
	p.keys(kb.Enter)
	p.see("Each of the 2 clients is notified")
	if got := s.notices(t, "catalog"); got != 2 {
		t.Errorf("got %d notices in the store, want 2", got)
	}
}

func TestASentRequestIsBusyUntilItsResult(t *testing.T) {
	forEachAction(t, func(t *testing.T, action, done string) {
		s := start(t, memory.New(nil), serve.Operator)
		s.hold(t, "deploy", "web-1:1", time.Hour)
		open := s.posts.shut(t) // for the page this is a stalled store, but the server's timeout does not run
		p := s.open(t, "?key=deploy", 10)
		p.fill(action, "it hangs"+kb.Enter)
		p.until("document.querySelector('form[aria-busy=true] [type=submit]:disabled')")
		p.lacks("Cancel")
		p.pictures("busy")

		p.press("Close")
		p.until("!document.querySelector('dialog')")
		p.see("for deploy was sent, and can't be cancelled.")
		p.lacks("Force release", "Ask for release")
		p.pictures("busy-closed")
		open()
		p.see(done)
		p.lacks("Waiting for the result")
	})
}

func TestAFailedRequestStaysOnThePage(t *testing.T) {
	forEachAction(t, func(t *testing.T, action, _ string) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		s := start(t, b, serve.Operator)
		s.hold(t, "deploy", "web-1:1", time.Hour)
		p := s.open(t, "?key=deploy", 10, failedRequest)
		p.fill(action, "it hangs")
		b.Fail(context.DeadlineExceeded, backendtest.Revoke)
		p.press(action)
		p.see("for deploy is not confirmed. The store memory did not answer in time.")
		p.pictures("failed")

		s.role.Store(serve.Viewer)
		p.press(action)
		p.until("document.querySelector('dialog').innerText.includes('You have the role viewer')")
		p.press("Close")
		p.see("for deploy was refused. You have the role viewer")
	})
}

func TestABannerStaysOnThePageOfItsKey(t *testing.T) {
	s := start(t, memory.New(nil), serve.Operator)
	s.hold(t, "a", "web-1:1", time.Hour)
	s.hold(t, "b", "web-2:2", time.Hour)
	p := s.open(t, "?key=a", 10)
	p.follow("← All locks")
	p.follow("b")
	p.fill("Force release", "it hangs"+kb.Enter)
	p.see("Released by force. web-2:2 no longer has b.")
	p.pictures("released")
	for _, text := range []string{"Search keys", "web-1:1 has held"} {
		p.get("history.back()")
		p.see(text)
		p.lacks("Released by force")
	}
	p.get("history.go(2)")
	p.see("Released by force. web-2:2 no longer has b.")
}

func TestAReasonIsShownAsTypedAndWhole(t *testing.T) {
	const reason = `fix "C:\temp\new" for <b>OPS-7</b> &amp; don't  stop it before the migration of the orders has ended 🐾` + "\u00a0é"
	s := start(t, memory.New(nil), serve.Operator)
	s.hold(t, "deploy", "alice@web-1:1 meta.ticket=OPS-7 cmd="+strconv.Quote("deploy.sh --all")+" reason="+strconv.Quote(reason), time.Hour)
	s.hold(t, "deploy", `worker note="a\nb" x=1`, time.Hour)
	p := s.open(t, "?key=deploy", 10)
	p.see(`note="a\nb" x=1`) // the CLI did not write this label, so nothing in it is an escape
	p.see("cmd: deploy.sh --all")

	// whole waits until an element in parent has the reason, and nothing around it cuts it off.
	whole := func(parent string) {
		t.Helper()
		for _, width := range []int64{1280, 390} {
			p.do(chromedp.EmulateViewport(width, 860))
			p.until(fmt.Sprintf(`(() => {
				let e = [...document.querySelectorAll(%q)].find(e => e.innerText == %q);
				if (!e || innerWidth != %d) return false;
				for (; e != document.body; e = e.parentElement) {
					if (e.scrollHeight > e.clientHeight + 1 && e.clientHeight || e.getBoundingClientRect().right > innerWidth) return false;
				}
				return true;
			})()`, parent+" bdi", reason, width))
		}
	}
	whole(".queue")
	p.pictures("reason")
	p.fill("Force release", "")
	whole("dialog")
	p.pictures("reason-dialog")
	p.get(fmt.Sprintf("document.execCommand('insertText', false, %q)", reason))
	p.press("Force release")
	whole(".events")
}

func TestATooLongReasonIsRefusedAndNotCut(t *testing.T) {
	forEachAction(t, func(t *testing.T, action, done string) {
		s := start(t, memory.New(nil), serve.Operator)
		s.hold(t, "deploy", "web-1:1", time.Hour)
		p := s.open(t, "?key=deploy", 10)
		p.fill(action, "")
		p.get("document.execCommand('insertText', false, 'é'.repeat(257))")
		p.see("The reason has 514 bytes: at most 512 are allowed.")
		p.until("document.querySelector('dialog [type=submit]').disabled")
		p.keys(kb.Backspace)
		p.press(action)
		p.see(done)
	})
}

func TestAReasonOfOnlySpacesIsRefused(t *testing.T) {
	forEachAction(t, func(t *testing.T, action, done string) {
		s := start(t, memory.New(nil), serve.Operator)
		s.hold(t, "deploy", "web-1:1", time.Hour)
		p := s.open(t, "?key=deploy", 10)
		p.fill(action, "  "+kb.Enter)
		p.until("document.querySelector('#reason').validationMessage == 'Give a reason that is more than spaces.'")
		p.lacks("was sent", done)
		p.keys("it hangs" + kb.Enter)
		p.see(done)
		p.see(":   it hangs")
	})
}
