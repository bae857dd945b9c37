package main

// room is what is left of the bounds of an answer with nested arrays.
type room struct {
	items, bytes int
	isFull       bool
}

func readRoom() room { return room{items: answerItemsMax, bytes: answerBytesMax} }

// writeRoom is the room for an answer that has to fit into a message between nodes.
func writeRoom() room { return room{items: poppedItemsMax, bytes: poppedBytesMax} }

// take reports whether a part of the answer fits. After one that does not, none does.
func (r *room) take(items, bytes int) bool {
	if r.isFull = r.isFull || items > r.items || bytes > r.bytes; r.isFull {
		return false
	}
	r.items, r.bytes = r.items-items, r.bytes-bytes
	return true
}

func (r *room) takeEntry(e entry) bool { return r.take(3+len(e.fields), e.bytes()) }

// result returns an answer, or an error if a part of it did not fit.
func (r *room) result(answer any) (any, error) {
	if r.isFull {
		return nil, errTooMuch
	}
	return answer, nil
}
