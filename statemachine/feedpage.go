package statemachine

import (
	"cmp"
	"fmt"
	"reflect"
	"time"

	"github.com/connectraft/connect/internal/state/feed"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
)

// ErrTrimmed means that a topic no longer retains all the events after a cursor.
var ErrTrimmed = NewError("TRIMMED", "events after the cursor were trimmed")

// errCursorReset is the form of ErrHistoryReset that a feed returns. Error.Is matches the two.
var errCursorReset = NewError("HISTORYRESET",
	"the topic does not have the cursor's event: it was deleted, history was reset by a restore or recovery, "+
		"or the cursor is from another topic")

// Cursor is a position in one topic of a [Feed]. Store the cursor of the last event that was processed, to resume after it on any
// node. The empty cursor starts at the oldest retained event.
type Cursor string

// FeedEnd is the cursor that skips all existing events.
const FeedEnd Cursor = feed.End

// AfterOffset returns the cursor after an offset. Unlike the cursor of an event, it cannot detect that a restored cluster has
// reused the offset. Unlike the empty cursor, AfterOffset(0) gets [ErrTrimmed] if any event was trimmed.
func AfterOffset(offset uint64) Cursor { return cursorOf(offset, 0) }

func cursorOf(offset uint64, unixNano int64) Cursor {
	return Cursor(feed.Position{Offset: offset, UnixNano: unixNano}.String())
}

// A page ends after pageEvents events, or with the event that reaches pageBytes. So an event of any size can be delivered.
const (
	pageEvents = 1000
	pageBytes  = 256 << 10
)

// FeedArgs selects the events of a topic after a cursor.
type FeedArgs struct {
	Topic string
	After Cursor
	// Limit is the maximum number of events in a page. 0 and values above 1,000 mean 1,000.
	Limit int
	// User and Roles identify the caller to [FeedReader.Authorize]. The node sets them, except in an in-process call.
	User  string   `connect:"user"`
	Roles []string `connect:"roles"`
}

// Validate rejects a malformed cursor or a negative limit.
func (a FeedArgs) Validate() error {
	if a.Limit < 0 {
		return fmt.Errorf("invalid limit %d: want 1 to %d, or 0 for the maximum", a.Limit, pageEvents)
	}
	_, err := feed.Parse(string(a.After))
	return err
}

// FeedEvent is an event with its position.
type FeedEvent[E any] struct {
	Offset uint64
	// Time is the replicated time of the append.
	Time time.Time
	// Cursor resumes after this event.
	Cursor Cursor
	Data   E
}

// FeedPage holds consecutive events of a topic, up to about 256 KiB. It is empty only at the end of the topic.
type FeedPage[E any] struct {
	Events []FeedEvent[E]
	// Cursor resumes after this page, even if the page is empty.
	Cursor Cursor
	// More reports whether the topic has events after this page.
	More bool
}

// encodedEvents holds the events of a page. They must be encoded to limit the page's size, so the response reuses that encoding.
type encodedEvents struct {
	count  int
	buffer *[]byte // from readBuffers, or nil if there are no events
}

// moveInto returns the encoded page with the events, and resets e.
func (e *encodedEvents) moveInto(response []byte) []byte {
	if e.buffer == nil {
		return response
	}
	response = typed.InsertFeedEvents(response, e.count, *e.buffer)
	if cap(*e.buffer) <= maxReadBufferBytes {
		readBuffers.Put(e.buffer)
	}
	*e = encodedEvents{}
	return response
}

// page returns the page after a cursor, and separately its events. eventType describes FeedEvent[E].
func (f *Feed[E]) page(a FeedArgs, eventType *value.Type) (FeedPage[E], encodedEvents, error) {
	t := f.topic(a.Topic)
	offset, err := f.resolve(a.Topic, &t, a.After)
	if err != nil {
		return FeedPage[E]{}, encodedEvents{}, err
	}
	if offset == t.Last {
		return FeedPage[E]{Events: []FeedEvent[E]{}, Cursor: cursorOf(t.Last, t.LastAt)}, encodedEvents{}, nil
	}

	count := min(t.Last-offset, uint64(cmp.Or(a.Limit, pageEvents)), pageEvents)
	events, event := encodedEvents{buffer: readBuffers.Get().(*[]byte)}, new(FeedEvent[E])
	encoded := (*events.buffer)[:0]
	for _, entry := range f.entries.Range(eventKey(a.Topic, offset+1), eventKey(a.Topic, offset+1+count)) {
		offset++
		events.count++
		*event = FeedEvent[E]{offset, time.Unix(0, entry.UnixNano).UTC(), cursorOf(offset, entry.UnixNano), entry.Event}
		if encoded, err = eventType.Append(encoded, reflect.ValueOf(event).Elem()); err != nil {
			return FeedPage[E]{}, encodedEvents{}, fmt.Errorf("encode the event at offset %d: %w", offset, err)
		}
		if len(encoded) >= pageBytes {
			break
		}
	}
	*events.buffer = encoded
	return FeedPage[E]{Events: []FeedEvent[E]{}, Cursor: event.Cursor, More: offset < t.Last}, events, nil
}

// resolve verifies a cursor, and returns its offset. To a lagging replica, a valid cursor would appear to be beyond the end. So
// the read must be linearizable, unless the replica is known to have the cursor's offset.
func (f *Feed[E]) resolve(topic string, t *feedTopic, cursor Cursor) (offset uint64, _ error) {
	switch p, err := feed.Parse(string(cursor)); {
	case err != nil:
		return 0, err
	case cursor == feed.Oldest:
		return t.Trimmed, nil
	case cursor == feed.End:
		return t.Last, nil
	case p.Offset < t.Trimmed:
		return 0, fmt.Errorf("%w: offsets %d to %d", ErrTrimmed, p.Offset+1, t.Trimmed)
	case p.Offset > t.Last:
		return 0, errCursorReset
	case p.UnixNano != 0 && p.UnixNano != f.timeOf(topic, t, p.Offset):
		return 0, errCursorReset
	default:
		return p.Offset, nil
	}
}
