package pubsub

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/connectraft/connect/internal/engine/peerrpc"
	"github.com/connectraft/connect/internal/system/codec"
)

// CountQuery requests the subscription counts of channels or patterns. A node broadcasts it and sums the responses:
//
//	request:  u8 kind │ pattern │ name…
//	response: u8 outcome │ (name │ uvarint count)…
//
// Patterns and names are prefixed with their length as a uvarint.
type CountQuery struct {
	Kind    Kind
	Pattern string   // used if Names is empty
	Names   []string // may contain duplicates
}

// The outcomes of a response.
const (
	isComplete = iota
	isTooLarge
)

// Counts maps each subscribed name to its number of subscriptions.
type Counts map[string]int64

// Count counts a group's subscriptions on this node. The result is incomplete if ctx is done.
func (h *Hub) Count(ctx context.Context, group uint64, c CountQuery) Counts {
	counts := Counts{}
	if len(c.Names) == 0 {
		select {
		case h.scanning <- struct{}{}:
			defer func() { <-h.scanning }()
		case <-ctx.Done():
			return counts
		}
	}
	for _, t := range h.copyCounts(scope{group, c.Kind}, c.Names) {
		if t.count > 0 && ctx.Err() == nil && (len(c.Names) > 0 || matches(ctx, c.Pattern, t.name)) {
			counts[t.name] = int64(t.count)
		}
	}
	return counts
}

type nameCount struct {
	name  string
	count int
}

// copyCounts returns the subscription counts for names, or for all names if it is empty. Pattern matching is left to the caller,
// because the apply stage may be waiting for the lock.
func (h *Hub) copyCounts(s scope, names []string) (list []nameCount) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range names {
		list = append(list, nameCount{name, len(h.topics[s][name])})
	}
	if len(names) == 0 {
		for name, subscriptions := range h.topics[s] {
			list = append(list, nameCount{name, len(subscriptions)})
		}
	}
	return list
}

// EncodeRequest encodes the query. If the names exceed the size limit, it requests all names instead.
func (c CountQuery) EncodeRequest() []byte {
	request := codec.AppendString([]byte{byte(c.Kind)}, c.Pattern)
	for _, name := range c.Names {
		if request = codec.AppendString(request, name); len(request) > peerrpc.RequestBytesMax {
			return CountQuery{Kind: c.Kind, Pattern: "*"}.EncodeRequest()
		}
	}
	return request
}

// HandleRequest serves a peer's query. It returns nil if the request is malformed.
func (h *Hub) HandleRequest(ctx context.Context, group uint64, request []byte) []byte {
	r := codec.NewReader(request)
	c := CountQuery{Kind: Kind(r.U8()), Pattern: r.String()}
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

// ErrTooManyNames means that a peer's response would have exceeded the size limit.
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
