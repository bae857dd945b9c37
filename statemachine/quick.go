package statemachine

import (
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/typed"
)

// QuickReader is an optional interface of a [Durable] machine. Reads normally use [Durable.View], which sees only
// committed data, so a read may have to wait for the next [Durable.Commit]. If Quick returns true, the node instead
// calls Query between two commands. This avoids the wait, but blocks writes while the read runs.
type QuickReader interface {
	// Quick reports whether a read is expected to be quick.
	Quick(query []byte) bool
}

// A read command counts as quick after quickReads consecutive reads below quickTime. A somewhat slower read only
// restarts that count, because on a busy machine any read may be preempted. After a read of longTime or more, longReads
// quick ones are needed, so that a command whose cost varies rarely delays others.
const (
	quickTime  = time.Millisecond
	longTime   = 20 * time.Millisecond
	quickReads = 32
	longReads  = 10_000
)

// readStreak counts the consecutive quick reads of one command on this node. It is negative after a long read.
type readStreak struct{ reads atomic.Int32 }

func (p *readStreak) record(took time.Duration) {
	switch n := p.reads.Load(); {
	case took >= longTime:
		p.reads.Store(quickReads - longReads)
	case took >= quickTime:
		p.reads.Store(min(n, 0))
	case n < quickReads:
		p.reads.Add(1)
	}
}

// Quick reports whether recent executions of the query's command each took less than a millisecond. Use it to implement
// [QuickReader].
func (c *Commands[S]) Quick(query []byte) bool {
	name, _, err := typed.Split(query)
	if err != nil {
		return false
	}
	p := c.table.streaks[string(name)]
	return p != nil && p.reads.Load() >= quickReads
}
