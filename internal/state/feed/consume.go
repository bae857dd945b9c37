package feed

import (
	"errors"
	"iter"
)

// ErrStop can be returned by the deliver function of [Consume] to end the loop without an error.
var ErrStop = errors.New("feed: consumer stopped")

// Head is the cursor of a topic's last event as of a log index.
type Head struct {
	Cursor string
	Index  uint64
}

// Consume delivers the pages of a topic, starting after a cursor, until an error occurs or heads is exhausted.
//
// heads comes from a watch, so its first value is linearizable. It may skip values, lag, or go backward after a restore. deliver
// reads one page, passes it to the consumer, and returns its cursor. It is called for the first head even if there are no events.
// Each read verifies its cursor, so no event is missed.
//
// The read must be linearizable if minIndex is 0. Otherwise any replica that has applied minIndex may serve it.
//
// Watching the end instead of the next page keeps one small watch open for the whole loop. The rate limit of watches then also
// batches the events of a busy topic.
func Consume(after string, heads iter.Seq2[Head, error], deliver func(after string, minIndex uint64) (next string, err error)) error {
	isFirst := true
	for head, err := range heads {
		if err != nil {
			return err
		}
		minIndex := head.minIndex(after)
		for isBehind := isFirst || after != head.Cursor; isBehind; {
			next, err := deliver(after, minIndex)
			if err == ErrStop {
				return nil
			}
			if err != nil {
				return err
			}
			// An empty page before the head means that a restore has lost that head. The watch will report the new one.
			isBehind = next != after && offsetOf(next) < offsetOf(head.Cursor)
			after, isFirst = next, false
			// A backlog may take long, and the watch would not report a partition meanwhile. Authorize must not rely on an old head.
			minIndex = 0
		}
	}
	return nil
}

// minIndex returns an index from which a replica can verify a cursor without a ReadIndex round, or 0. If the cursor is not before
// the head, only a linearizable read can distinguish a lagging replica from a history that has lost the cursor's event.
func (h Head) minIndex(cursor string) uint64 {
	if offsetOf(cursor) < offsetOf(h.Cursor) {
		return h.Index
	}
	return 0
}

func offsetOf(cursor string) uint64 {
	p, _ := Parse(cursor) // the service returns only valid cursors
	return p.Offset
}
