// Package feed implements the cursors of event feeds, and the consumer loop that the Go client and the HTTP port share.
package feed

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// These cursors are resolved when a page is read. Any other cursor is a [Position].
const (
	Oldest = ""
	End    = "end"
)

// Position identifies the last event that a consumer has received. Offset 0 precedes the first event of a topic.
//
// A restored cluster reuses the offsets of the events that it has lost, but at later times. So if a topic has an event with this
// offset and time, then it also has the consumer's history up to that event.
type Position struct {
	Offset uint64
	// UnixNano is the event's replicated time, or 0 if it is unknown.
	UnixNano int64
}

// String returns OFFSET-TIME, or OFFSET if the time is unknown. Consumers store this text, so its format must not change.
func (p Position) String() string {
	text := strconv.AppendUint(make([]byte, 0, 40), p.Offset, 10)
	if p.UnixNano != 0 {
		text = strconv.AppendInt(append(text, '-'), p.UnixNano, 10)
	}
	return string(text)
}

// CursorPattern matches valid cursors, for the OpenAPI document.
const CursorPattern = `^(|end|[0-9]{1,19}(-[0-8]?[0-9]{1,18})?)$`

// Parse is the inverse of String. It returns the zero Position for Oldest and End.
func Parse(cursor string) (Position, error) {
	if cursor == Oldest || cursor == End {
		return Position{}, nil
	}
	offsetText, timeText, hasTime := strings.Cut(cursor, "-")
	offset, err := strconv.ParseUint(offsetText, 10, 64)
	var unixNano uint64
	if err == nil && hasTime {
		unixNano, err = strconv.ParseUint(timeText, 10, 63)
	}
	if err != nil {
		return Position{}, fmt.Errorf("invalid cursor %.80q: want the cursor of an event or a page, an offset, or %q", cursor, End)
	}
	return Position{offset, int64(unixNano)}, nil
}

// Distance returns the number of events after a cursor, up to and including head. It returns 0 unless the times show that the
// cursor precedes head: an offset alone may belong to a topic that has replaced the topic of head.
func Distance(after, head string) int {
	from, _ := Parse(after) // an invalid cursor has no time
	to, _ := Parse(head)
	if from.UnixNano == 0 || from.UnixNano > to.UnixNano || from.Offset >= to.Offset {
		return 0
	}
	return int(min(to.Offset-from.Offset, math.MaxInt32))
}
