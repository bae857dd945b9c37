package feed

import (
	"errors"
	"iter"
)

// ErrStop can be returned by the deliver function of [Consume] to end the loop without an error.
var ErrStop = errors.New("feed: consumer stopped")

// Consume delivers the pages of a topic, starting after a cursor, until an error occurs or ends is exhausted.
//
// ends yields the cursor of the topic's last event, from a watch. It only signals when to read, so it may skip values, lag, or go
// backward after a restore. deliver performs a linearizable read of one page, passes it to the consumer, and returns its cursor.
// It is called for the first value of ends even if there are no events. Each read verifies its cursor, so no event is missed.
//
// Watching the end instead of the next page keeps one small watch open for the whole loop. The rate limit of watches then also
// batches the events of a busy topic.
func Consume(after string, ends iter.Seq2[string, error], deliver func(after string) (next string, err error)) error {
	isFirst := true
	for end, err := range ends {
		if err != nil {
			return err
		}
		for isBehind := isFirst || after != end; isBehind; {
			next, err := deliver(after)
			if err == ErrStop {
				return nil
			}
			if err != nil {
				return err
			}
			// An empty page before the end means that a restore has lost that end. The watch will report the new one.
			isBehind = next != after && offsetOf(next) < offsetOf(end)
			after, isFirst = next, false
		}
	}
	return nil
}

func offsetOf(cursor string) uint64 {
	p, _ := Parse(cursor) // the service returns only valid cursors
	return p.Offset
}
