package main

// responseBudget tracks the remaining capacity of a response with nested arrays.
type responseBudget struct {
	items, bytes int
	exhausted    bool
}

func newReadBudget() responseBudget {
	return responseBudget{items: responseItemsMax, bytes: responseBytesMax}
}

// newWriteBudget returns the budget for a write's response, which must fit in a peer message.
func newWriteBudget() responseBudget {
	return responseBudget{items: poppedItemsMax, bytes: poppedBytesMax}
}

// take reserves capacity and reports whether it was available. After one failure, all later calls fail.
func (b *responseBudget) take(items, bytes int) bool {
	if b.exhausted = b.exhausted || items > b.items || bytes > b.bytes; b.exhausted {
		return false
	}
	b.items, b.bytes = b.items-items, b.bytes-bytes
	return true
}

func (b *responseBudget) takeEntry(e entry) bool { return b.take(3+len(e.fields), e.bytes()) }

// result returns response, or an error if the budget was exceeded.
func (b *responseBudget) result(response any) (any, error) {
	if b.exhausted {
		return nil, errResponseTooLarge
	}
	return response, nil
}
