package wire

const limitQuery = "limit"

// LimitProbe requests the node's limits.command. The payload of the reply starts with that size, as
// a varint.
func LimitProbe(id uint64) Frame {
	return Frame{ID: id, Kind: Read, Request: Probe(0).Request, Payload: []byte(limitQuery)}
}

// IsLimitProbe reports whether f is a LimitProbe.
func (f *Frame) IsLimitProbe() bool { return f.isProbe(limitQuery) }
