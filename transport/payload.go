package transport

import (
	"bytes"

	"go.etcd.io/raft/v3/raftpb"
)

// EncodeMessages encodes raft messages in the transport's wire format, for tools and simulations. It returns an error
// for a message that cannot be sent to a peer. It does not modify the messages.
func (*privateTransport) EncodeMessages(messages []*raftpb.Message) ([]byte, error) {
	for _, m := range messages {
		if err := checkMessage(m); err != nil {
			return nil, err
		}
	}
	b := batch{buffer: make([]byte, 0, payloadBytes(messages))}
	b.messages(messages)
	if len(b.references) == 0 {
		return b.buffer, nil
	}
	return bytes.Join(b.buffers(), nil), nil
}

// payloadBytes is about the size of a payload, so that most take one allocation.
func payloadBytes(messages []*raftpb.Message) int {
	n := 4
	for _, m := range messages {
		n += 28 + len(m.Context)
		for _, e := range m.Entries {
			n += 4 + min(len(e.GetData()), referenceBytes)
		}
	}
	return n
}

// DecodeMessages is the inverse of [EncodeMessages]. It takes ownership of payload. limit is the maximum number of
// bytes to allocate for the decoded messages, excluding their data.
func (*privateTransport) DecodeMessages(payload []byte, limit int64) ([]*raftpb.Message, error) {
	return decodeMessages(payload, limit)
}
