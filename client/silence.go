package client

import (
	"errors"
	"io"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
)

// A node that was stopped or cut off breaks no connection for many minutes. So while a node owes answers
// and says nothing, it is asked for something that it answers at once, and when that brings nothing either
// the connection is given up. Time counts in steps, of which a client that does not run itself misses most.
const (
	silenceStep  = 100 * time.Millisecond
	silenceProbe = 4  // steps without a byte of the node until it is asked
	silenceMax   = 12 // steps until the connection is given up; by then others are about to replace a leader

	// A server that owes so many answers may not read on before it has given some, which takes it up to 10 s
	// while there is no leader.
	serverWindow = 1024
	silenceBusy  = 150

	// slowestLink is how many bytes a second arrive at least. The probe comes after what was sent before it.
	slowestLink = 64 << 10
)

// errSilent: the node has said nothing, not even to a probe.
var errSilent = errors.New("the node is silent")

// watch counts a step of silence. It runs while the node owes an answer.
func (c *connection) watch() {
	c.mu.Lock()
	if c.mu.err != nil || len(c.mu.waiting) == 0 {
		c.mu.watched = false
		c.mu.Unlock()
		return
	}
	if c.heard.Swap(false) {
		c.mu.silence = 0
	}
	c.mu.silence++
	isProbe := c.mu.silence == silenceProbe
	if isProbe {
		c.mu.nextID++ // no caller waits for the reply
		c.mu.out = wire.AppendFrame(c.mu.out, wire.Probe(c.mu.nextID))
	}
	limit := silenceMax + 4*int(c.latency/silenceStep) + c.mu.owedBytes/(slowestLink/10)
	if len(c.mu.waiting) > serverWindow {
		limit = max(limit, silenceBusy)
	}
	isSilent := c.mu.silence >= limit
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

// listener notes that the node says something.
type listener struct{ *connection }

func (l listener) Read(b []byte) (int, error) {
	n, err := l.socket.Read(b)
	if n > 0 && !l.heard.Load() {
		l.heard.Store(true)
	}
	return n, err
}

var _ io.Reader = listener{}
