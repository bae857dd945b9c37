package main

// room tracks the remaining capacity of a response with nested arrays.
type room struct {
	items, bytes int
	isFull       bool
}

func readRoom() room { return room{items: answerItemsMax, bytes: answerBytesMax} }

// writeRoom returns the budget for a write's response, which must fit in a peer message.
func writeRoom() room { return room{items: poppedItemsMax, bytes: poppedBytesMax} }

// take reserves capacity and reports whether it was available. After one failure, all later calls fail.
func (r *room) take(items, bytes int) bool {
	if r.isFull = r.isFull || items > r.items || bytes > r.bytes; r.isFull {
		return false
	}
	r.items, r.bytes = r.items-items, r.bytes-bytes
	return true
}

func (r *room) takeEntry(e entry) bool { return r.take(3+len(e.fields), e.bytes()) }

// result returns response, or an error if the budget was exceeded.
func (r *room) result(answer any) (any, error) {
	if r.isFull {
		return nil, errTooMuch
	}
	return answer, nil
}
