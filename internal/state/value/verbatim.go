package value

import "reflect"

// EncodedMap is a Sorted that may store its entries in encoded form.
//
// Such a map receives the bytes of a snapshot's entries, without the notes of sharing. A snapshot does not identify the types that wrote it, so the
// decoder still checks each element against its type, but it builds no strings or byte slices, and nothing is encoded again.
type EncodedMap interface {
	// AcceptsEncoded reports whether PutEncoded may be called. The result may become true whenever the decoder reads more input.
	AcceptsEncoded() bool
	// PutEncoded copies an entry that MapField.ParseEntry can decode.
	PutEncoded(key any, entry []byte)
}

// recording collects the input of one entry.
type recording struct {
	bytes []byte
	// from is the position in the decoder's buffer of the first byte that is not in bytes yet.
	from int
	// discards is set while the decoded value is not needed.
	discards bool
}

// consumed returns the input of the entry so far. It does not alias the decoder's buffer.
func (r *recording) consumed(d *decoder) []byte { return append(r.bytes, d.buffer[r.from:d.at]...) }

// size returns the length of the entry so far. r may be nil.
func (r *recording) size(d *decoder) int {
	if r == nil {
		return 0
	}
	return len(r.bytes) + d.at - r.from
}

// truncate drops the input that was consumed after the entry had the given size. r may be nil.
func (r *recording) truncate(d *decoder, size int) {
	if r != nil {
		r.bytes, r.from = r.consumed(d)[:size], d.at
	}
}

func (d *decoder) discards() bool { return d.recording != nil && d.recording.discards }

// copyEntries passes count entries to m. key and elem are scratch variables.
func (t *Type) copyEntries(d *decoder, count uint64, key, elem reflect.Value, m EncodedMap) {
	r := new(recording)
	d.recording = r
	for ; count > 0 && d.err == nil; count-- {
		*r = recording{bytes: r.bytes[:0], from: d.at}
		key.SetZero()
		elem.SetZero()
		t.key.decode(d, address(key))
		r.discards = true
		t.elem.decode(d, address(elem))
		if d.err == nil {
			r.bytes = r.consumed(d)
			m.PutEncoded(key.Interface(), r.bytes)
		}
	}
	d.recording = nil
}
