package page

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/target"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestHiddenTab(t *testing.T) {
	var isDown atomic.Bool
	b := browse(t, changingNode(t, func() []overview.Response {
		responses := twoMembers(idleSeries())
		if isDown.Load() {
			responses[1].Status, responses[1].Err = nil, errors.New("connection refused")
		}
		return responses
	}), 1280)
	b.await("document.title", "All 2 members are healthy.")
	call(b, target.CreateTarget, target.CreateTargetParams{URL: "about:blank"})
	b.await("document.visibilityState", "hidden")

	// The title stays current.
	isDown.Store(true)
	b.await("document.title", "1 of 2 members are not healthy.")
	isDown.Store(false)
	b.await("document.title", "All 2 members are healthy.")

	// A browser may delay the next poll by a minute.
	eval[bool](b, `clearTimeout(again);
		poll().then(() => {
			const now = Date.now;
			Date.now = () => now() + 60000;
			head();
			Date.now = now;
			window.delayedTitle = document.title;
		});
		true`)
	b.await(`window.delayedTitle ?? ""`, "●")

	// A browser may also freeze the tab.
	call(b, cdppage.SetWebLifecycleState, cdppage.SetWebLifecycleStateParams{State: "frozen"})
	b.await("document.title", "Paused by the browser.")

	isDown.Store(true)
	call(b, cdppage.SetWebLifecycleState, cdppage.SetWebLifecycleStateParams{State: "active"})
	b.await("document.title", "1 of 2 members are not healthy.")
	b.checkConsole()
}

// A node that accepts a request and does not respond is reported, also in a hidden tab.
func TestSilentNode(t *testing.T) {
	var isSilent atomic.Bool
	b := browse(t, changingNode(t, func() []overview.Response {
		if isSilent.Load() {
			<-t.Context().Done()
		}
		return twoMembers(idleSeries())
	}), 1280)
	b.await("document.title", "All 2 members are healthy.")
	call(b, target.CreateTarget, target.CreateTargetParams{URL: "about:blank"})
	b.await("document.visibilityState", "hidden")

	isSilent.Store(true)
	b.await("document.title", "No response from node 1")
	call(b, cdppage.BringToFront, cdp.Empty{})
	b.awaitText("header", "Last updated at")
}
