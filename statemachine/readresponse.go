package statemachine

import (
	"bytes"
	"reflect"
	"sync"

	"github.com/connectraft/connect/internal/state/typed"
)

// maxReadBufferBytes limits the capacity of the buffers in readBuffers.
const maxReadBufferBytes = 1 << 20

var readBuffers = sync.Pool{New: func() any { return new([]byte) }}

// encodeReadResponse encodes into a reused buffer, and returns a copy. Growing a new buffer would allocate about five times the
// size of a long list, while writes wait.
func encodeReadResponse(d *typed.Declaration, result reflect.Value, err error) []byte {
	buffer := readBuffers.Get().(*[]byte)
	defer readBuffers.Put(buffer)
	encoded := appendResponse((*buffer)[:0], d, result, err, false)
	if cap(encoded) > maxReadBufferBytes {
		return encoded // it has outgrown the buffer
	}
	*buffer = encoded
	return bytes.Clone(encoded)
}
