package pubsub

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/connectraft/connect/internal/raft/peerrpc"
	"github.com/connectraft/connect/internal/system/codec"
)

// Census asks how many subscriptions some channels or patterns have. A node sends it to the others, and adds their responses to its own:
//
//	request:  u8 kind │ pattern │ name…
//	response: u8 outcome │ (name │ uvarint count)…
//
// A pattern or name is its length as a uvarint, and its bytes.
type Census struct {
	Kind    Kind
	Pattern string   // selects the names, unless Names has some
	Names   []string // may repeat
}

// The outcomes of a response.
const (
	isComplete = iota
	isTooLarge
)

// Counts has the number of subscriptions for each name that has some.
type Counts map[string]int64

// Count takes a census of a group on this node. The result is incomplete if ctx has ended.
func (h *Hub) Count(ctx context.Context, group uint64, c Census) Counts {
	counts := Counts{}
	if len(c.Names) == 0 {
		select {
		case h.scanning <- struct{}{}:
			defer func() { <-h.scanning }()
		case <-ctx.Done():
			return counts
		}
	}
	for _, t := range h.tally(scope{group, c.Kind}, c.Names) {
		if t.count > 0 && ctx.Err() == nil && (len(c.Names) > 0 || matches(ctx, c.Pattern, t.name)) {
			counts[t.name] = int64(t.count)
		}
	}
	return counts
}

type tally struct {
	name  string
	count int
}

// tally counts the subscriptions to some names, or to all if there are none. It does no more, because an apply stage may be waiting for
// the lock.
func (h *Hub) tally(s scope, names []string) (list []tally) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range names {
		list = append(list, tally{name, len(h.topics[s][name])})
	}
	if len(names) == 0 {
		for name, subscriptions := range h.topics[s] {
			list = append(list, tally{name, len(subscriptions)})
		}
	}
	return list
}

// EncodeRequest encodes the census. If its names do not fit, it asks for all names instead.
func (c Census) EncodeRequest() []byte {
	request := codec.AppendString([]byte{byte(c.Kind)}, c.Pattern)
	for _, name := range c.Names {
		if request = codec.AppendString(request, name); len(request) > peerrpc.RequestBytesMax {
			return Census{Kind: c.Kind, Pattern: "*"}.EncodeRequest()
		}
	}
	return request
}

// HandleRequest handles the request of another node. It returns nil for a request that it cannot read.
func (h *Hub) HandleRequest(ctx context.Context, group uint64, request []byte) []byte {
	r := codec.NewReader(request)
	c := Census{Kind: Kind(r.U8()), Pattern: r.String()}
	for len(r.Rest()) > 0 {
		c.Names = append(c.Names, r.String())
	}
	if r.Failed() {
		return nil
	}
	response := []byte{isComplete}
	for name, count := range h.Count(ctx, group, c) {
		if response = binary.AppendUvarint(codec.AppendString(response, name), uint64(count)); len(response) > peerrpc.ResponseBytesMax {
			return []byte{isTooLarge}
		}
	}
	return response
}

// ErrTooManyNames says that the response of a node would have exceeded its limit.
var ErrTooManyNames = errors.New("another node has too many matching channels or patterns")

// Add adds the response of another node.
func (c Counts) Add(response []byte) error {
	r := codec.NewReader(response)
	outcome := r.U8()
	if outcome == isTooLarge {
		return ErrTooManyNames
	}
	for len(r.Rest()) > 0 {
		name := r.String()
		c[name] += int64(r.Uvarint())
	}
	if r.Failed() || outcome != isComplete {
		return errors.New("cannot decode the subscription counts of another node")
	}
	return nil
}
