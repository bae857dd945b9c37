package typed

import "github.com/connectraft/connect/internal/value"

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
