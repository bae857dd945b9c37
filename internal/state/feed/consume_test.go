package feed_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/internal/state/feed"
)

// Consume may skip ReadIndex only if the watched head is beyond the cursor. Otherwise the replica might lack the cursor's offset, and would
// report a history reset.
func TestOnlyAHeadBeyondTheCursorSkipsReadIndex(t *testing.T) {
	type read struct {
		after    string
		minIndex uint64
		next     string
	}
	heads := []feed.Head{{Cursor: "2-20", Index: 12}, {Cursor: "4-40", Index: 14}, {Cursor: "5-50", Index: 15},
		{Cursor: "6-60", Index: 16}, {Cursor: "6-99", Index: 17}}
	want := []read{
		{"2-20", 0, "2-20"},  // the first page, at the head
		{"2-20", 14, "3-30"}, // a full page
		{"3-30", 0, "6-60"},  // the rest of the backlog; the read overtakes the watch
		{"6-60", 0, "6-60"},  // head 5 lags, and head 6 then needs no read
		{"6-60", 0, "6-60"},  // the same offset with another time
	}
	var got []read
	err := feed.Consume(t.Context(), "2-20", func(yield func(feed.Head, error) bool) {
		for _, head := range heads {
			if !yield(head, nil) {
				return
			}
		}
	}, func(_ context.Context, after string, minIndex uint64) (feed.Page, error) {
		next := want[min(len(got), len(want)-1)].next
		got = append(got, read{after, minIndex, next})
		return feed.Page{Cursor: next, Deliver: func() error { return nil }}, nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("reads = %v, %v; want %v", got, err, want)
	}
}

// backlog is a topic of four pages, with one event each. It records "rN" when page N is requested, and "dN" once it is delivered.
// It must run in a bubble of package synctest.
type backlog struct {
	onRead    func(ctx context.Context, page int) error
	onDeliver func(page int) error
	steps     []string
}

func (b *backlog) read(ctx context.Context, after string, _ uint64) (feed.Page, error) {
	offset, _ := strconv.Atoi(after)
	page := offset + 1
	b.steps = append(b.steps, fmt.Sprint("r", page))
	err := ctx.Err()
	if err == nil && b.onRead != nil {
		err = b.onRead(ctx, page)
	}

	return feed.Page{Cursor: strconv.Itoa(page), Deliver: func() error {
		synctest.Wait() // for a concurrent read
		b.steps = append(b.steps, fmt.Sprint("d", page))
		if b.onDeliver == nil {
			return nil
		}
		return b.onDeliver(page)
	}}, err
}

func (b *backlog) expect(ctx context.Context, t *testing.T, wantSteps string, wantErr error) {
	t.Helper()
	heads := func(yield func(feed.Head, error) bool) { yield(feed.Head{Cursor: "4", Index: 9}, nil) }
	err := feed.Consume(ctx, feed.Oldest, heads, b.read)
	if steps := strings.Join(b.steps, " "); steps != wantSteps || !errors.Is(err, wantErr) {
		t.Errorf("got %s, %v; want %s, %v", steps, err, wantSteps, wantErr)
	}
}

func TestBacklogIsReadAheadFromTheThirdPage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		new(backlog).expect(t.Context(), t, "r1 d1 r2 r3 d2 r4 d3 d4", nil)
	})
}

func TestFailedReadAheadIsRepeatedAfterTheDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errRead := errors.New("no leader")
		b := backlog{onRead: func(_ context.Context, page int) error {
			if page == 3 {
				return errRead
			}
			return nil
		}}
		b.expect(t.Context(), t, "r1 d1 r2 r3 d2 r3", errRead)
	})
}

func TestStopCancelsAndAwaitsTheReadAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b backlog
		b.onRead = func(ctx context.Context, page int) error {
			if page == 3 {
				<-ctx.Done()
				b.steps = append(b.steps, "canceled")
			}
			return ctx.Err()
		}
		b.onDeliver = func(page int) error {
			if page == 2 {
				return feed.ErrStop
			}
			return nil
		}
		b.expect(t.Context(), t, "r1 d1 r2 r3 d2 canceled", nil)
	})
}

// A consumer's context may end because it has lost a lease.
func TestReadAheadIsDiscardedOnceTheContextIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		b := backlog{onDeliver: func(page int) error {
			if page == 2 {
				cancel()
			}
			return nil
		}}
		b.expect(ctx, t, "r1 d1 r2 r3 d2 r3", context.Canceled)
	})
}
