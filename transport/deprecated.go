package transport

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/private"
)

// Deprecated: This is internal to Connect, and has no replacement.
func (t *Transport) SetSearch(id uint64, address string) { private.Of(t).SetAddressHint(id, address) }

// Deprecated: This is internal to Connect, and has no replacement.
func EncodeMessages(messages []*raftpb.Message) ([]byte, error) {
	return (*privateTransport)(nil).EncodeMessages(messages)
}

// Deprecated: This is internal to Connect, and has no replacement.
func DecodeMessages(payload []byte, limit int64) ([]*raftpb.Message, error) {
	return (*privateTransport)(nil).DecodeMessages(payload, limit)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (t *Transport) SetFallback(id uint64, address string) { private.Of(t).SetFallback(id, address) }

// Deprecated: This is internal to Connect, and has no replacement.
func (t *Transport) SetAddressHint(id uint64, address string) {
	private.Of(t).SetAddressHint(id, address)
}
