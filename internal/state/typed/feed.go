package typed

import (
	"reflect"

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

// FeedCursor returns the cursor of an encoded page without events, or "" if the response is an error or nil.
func (d *Declaration) FeedCursor(response []byte) string {
	page := reflect.New(d.response.Go()).Elem()
	_, _ = d.ParseResponse(response, page) // the page of an error is zero
	return page.FieldByName("Cursor").String()
}
