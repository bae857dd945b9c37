package binaryapi

import (
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// noticeDelay lets rejection notices share a socket write. One write for each would slow down an overloaded node.
const noticeDelay = 2 * time.Millisecond

// announceRejections sends a notice for each rejected write. The write's reply follows those of the earlier writes, which delays
// the retry until there is capacity for it. Without the notice, a caller that cannot wait so long would not learn the outcome.
func (c *connection) announceRejections(calls <-chan *pendingCall) {
	for call := range calls {
		if time.Since(call.Started) < noticeDelay {
			time.Sleep(noticeDelay)
		}
		c.replies <- outgoing{Frame: wire.Frame{ID: call.id, Kind: wire.Reply, Status: wire.RejectionNotice}}
		c.inFlight.Add(-1)
	}
}
