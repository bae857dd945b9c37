package typed

import (
	"slices"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/value"
)

// FeedSource is the Source of a read that returns a page of a feed.
type FeedSource interface {
	// EventType describes the events of a page.
	EventType() *value.Type
}

// IsFeed reports whether d.Source is a FeedSource. d may be nil.
func (d *Declaration) IsFeed() bool {
	if d == nil {
		return false
	}
	_, ok := d.Source.(FeedSource)
	return ok
}

// FeedCursor returns the cursor of an encoded page, or "" if the response is an error or malformed. It does not decode the events.
func (d *Declaration) FeedCursor(response []byte) string {
	if len(response) == 0 || contract.IsError(response) {
		return ""
	}
	key, _ := d.response.FieldKey("Cursor") // every page has this field
	cursor, _ := key.Find(response[1:], nil)
	return string(cursor)
}

// InsertFeedEvents returns a copy of an encoded page whose list of events is empty, with count encoded events in that list.
func InsertFeedEvents(response []byte, count int, events []byte) []byte {
	// The form of the response, the head of the page and its empty first field have one byte each.
	const listStart, listEnd = 2, 3
	return slices.Concat(response[:listStart], value.AppendListHead(nil, count), events, response[listEnd:])
}
