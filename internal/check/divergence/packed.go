package divergence

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/codec"
)

// An exchange carries hundreds of response checksums, which are expensive to decode as JSON
// objects. So they are sent in Checksums.Packed, each as
//
//	uvarint First - previous First │ uvarint Last - First │ uvarint Nth << 1 | Replayed │ u32 Sum, little endian
//
// Checksums.WithoutWording has a u16 for each, in the same order. Release 0.14 omits and ignores it.

// packed returns a copy of c with Responses encoded in Packed.
func (c Checksums) packed() *Checksums {
	var previous uint64
	for _, r := range c.Responses {
		nth := uint64(r.Nth) << 1
		if r.Replayed {
			nth |= 1
		}
		c.Packed = binary.AppendUvarint(c.Packed, r.First-previous)
		c.Packed = binary.AppendUvarint(c.Packed, r.Last-r.First)
		c.Packed = binary.AppendUvarint(c.Packed, nth)
		c.Packed = binary.LittleEndian.AppendUint32(c.Packed, r.Sum)
		c.WithoutWording = binary.LittleEndian.AppendUint16(c.WithoutWording, r.WithoutWording)
		previous = r.First
	}
	c.Responses = nil
	return &c
}

// unpack decodes Packed into Responses.
func (c *Checksums) unpack() error {
	var first uint64
	for in := codec.NewReader(c.Packed); !in.Done(); {
		first += in.Uvarint()
		last, nth, sum := first+in.Uvarint(), in.Uvarint(), in.U32()
		if in.Failed() {
			return drive.ErrFrame
		}
		c.Responses = append(c.Responses, responseSum{First: first, Last: last, Nth: uint32(nth >> 1), Sum: sum, Replayed: nth&1 != 0})
	}

	for i := range min(len(c.Responses), len(c.WithoutWording)/2) {
		c.Responses[i].WithoutWording = binary.LittleEndian.Uint16(c.WithoutWording[2*i:])
	}
	c.Packed, c.WithoutWording = nil, nil
	return nil
}
