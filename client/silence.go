package client

import (
	"errors"
	"io"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// A stopped or partitioned node breaks no connection for many minutes. So when a node has unanswered requests or subscribers
// and sends nothing, the client sends a probe, which a healthy node answers at once. If the probe gets no answer either,
// the client gives up the connection. Time is counted in timer steps, so a pause of the client itself hardly counts
// against the node.
const (
	silenceStep  = 100 * time.Millisecond
	silenceProbe = 4  // silent steps before the probe
	silenceMax   = 12 // silent steps before giving up; by then followers are about to replace a silent leader
	silenceIdle  = 6  // further steps before the probe if there are only subscribers, for whom silence is normal

	// A server with more than serverWindow unanswered requests may stop reading until it has answered some, which takes
	// up to 10 s while there is no leader. The limit is then silenceBusy steps.
	serverWindow = 1024
	silenceBusy  = 150

	// slowestLink is the lowest bandwidth assumed, in bytes per second. The probe queues after the requests sent before
	// it.
	slowestLink = 64 << 10
)

// errSilent: the node has sent nothing, not even the answer to a probe.
var errSilent = errors.New("node is not responding")

// checkSilence counts a silent step, and probes or gives up when it is time. It runs while requests are unanswered
// or reads are followed.
func (c *connection) checkSilence() {
	c.mu.Lock()
	if c.mu.err != nil || len(c.mu.waiting)+len(c.mu.watchers) == 0 {
		c.mu.watched = false
		c.mu.Unlock()
		return
	}
	if c.heard.Swap(false) {
		if c.mu.silence = 0; len(c.mu.waiting) == 0 {
			c.mu.silence = -silenceIdle
		}
	}
	c.mu.silence++
	isProbe := c.mu.silence == silenceProbe
	if isProbe {
		c.mu.grace = c.graceLocked()
		c.mu.nextID++ // no caller waits for the reply
		c.mu.out = wire.AppendFrame(c.mu.out, wire.Probe(c.mu.nextID))
	}
	isSilent := c.mu.silence >= silenceMax+c.mu.grace
	c.mu.Unlock()
	if isSilent {
		c.fail(errSilent)
		return
	}
	if isProbe {
		c.kickWriter()
	}
	c.watcher.Reset(silenceStep)
}

// graceLocked returns the additional steps that a healthy node may need to respond to a probe that is sent now. Requests that are
// sent later queue behind the probe, and cannot delay it.
func (c *connection) graceLocked() int {
	steps := 4*int(c.latency/silenceStep) + c.mu.waitingBytes/(slowestLink/10)
	if len(c.mu.waiting) > serverWindow {
		return max(steps, silenceBusy-silenceMax)
	}
	return steps
}

// activityReader reads from the socket and sets heard when bytes arrive.
type activityReader struct {
	*connection
	in io.Reader
}

func (l activityReader) Read(b []byte) (int, error) {
	n, err := l.in.Read(b)
	if n > 0 && !l.heard.Load() {
		l.heard.Store(true)
	}
	return n, err
}

var _ io.Reader = activityReader{}
