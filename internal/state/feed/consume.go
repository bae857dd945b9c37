package feed

import (
	"context"
	"errors"
	"iter"
	"sync"
)

// ErrStop can be returned by Page.Deliver to end [Consume] without an error.
var ErrStop = errors.New("feed: consumer stopped")

// Head is the cursor of a topic's last event as of a log index.
type Head struct {
	Cursor string
	Index  uint64
}

// Page is a response that was read for a consumer.
type Page struct {
	// Cursor resumes after the page. It is empty if the response is an error, which Deliver must then return.
	Cursor string
	// Deliver decodes the response, and passes it to the consumer.
	Deliver func() error
}

// Reader reads the page after a cursor. The read must be linearizable if minIndex is 0. Otherwise any replica that has applied
// minIndex may serve it. A Reader may run concurrently with Page.Deliver, but not with itself.
type Reader func(ctx context.Context, after string, minIndex uint64) (Page, error)

// Consume delivers the pages of a topic, starting after a cursor, until an error occurs or heads is exhausted.
//
// heads comes from a watch, so its first value is linearizable. It may skip values, lag, or go backward after a restore. A page
// is delivered for the first head even if there are no events. Each read verifies its cursor, so no event is missed.
//
// Watching the end instead of the next page keeps one small watch open for the whole loop. The rate limit of watches then also
// batches the events of a busy topic.
func Consume(ctx context.Context, after string, heads iter.Seq2[Head, error], read Reader) error {
	isFirst := true
	for head, err := range heads {
		if err == nil && (isFirst || after != head.Cursor) {
			after, err = read.deliverUpTo(ctx, after, head)
		}
		if err == ErrStop {
			return nil
		}
		if err != nil {
			return err
		}
		isFirst = false
	}
	return nil
}

// deliverUpTo delivers at least one page, and continues until it has reached head. It returns the cursor of the last page.
func (read Reader) deliverUpTo(ctx context.Context, after string, head Head) (string, error) {
	page, err := read(ctx, after, head.minIndex(after))
	for isFirst := true; err == nil; isFirst = false {
		// An empty page before the head means that a restore has lost that head. The watch will report the new one.
		hasAdvanced := page.Cursor != "" && page.Cursor != after
		if !hasAdvanced || offsetOf(page.Cursor) >= offsetOf(head.Cursor) {
			return page.Cursor, page.Deliver()
		}
		after = page.Cursor
		// Many consumers want only one page, so the second is not read ahead.
		page, err = read.deliverAndContinue(ctx, page, !isFirst)
	}
	return "", err
}

// deliverAndContinue delivers a page, and returns the next. If readsAhead is set, the read runs during the delivery.
//
// The read is linearizable. A backlog may take long, and the watch would not report a partition meanwhile. Authorize must not rely
// on an old head.
func (read Reader) deliverAndContinue(ctx context.Context, page Page, readsAhead bool) (Page, error) {
	var reading sync.WaitGroup
	defer reading.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var ahead Page
	var aheadErr error
	if readsAhead {
		reading.Go(func() { ahead, aheadErr = read(ctx, page.Cursor, 0) })
	}

	if err := page.Deliver(); err != nil {
		return Page{}, err
	}
	reading.Wait()
	// The cause of a failure may have ended during the delivery. Once ctx is done, the read returns the error for that.
	if !readsAhead || aheadErr != nil || ctx.Err() != nil {
		return read(ctx, page.Cursor, 0)
	}
	return ahead, nil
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
