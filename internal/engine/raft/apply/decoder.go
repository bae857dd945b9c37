package apply

import (
	"encoding/binary"
	"fmt"

	"github.com/connectraft/connect/internal/system/codec"
)

// checkEnd returns an error if r has failed or has bytes left.
func checkEnd(r *codec.Reader, what string) error {
	if !r.Done() {
		return fmt.Errorf("%w: %s", ErrMalformed, what)
	}
	return nil
}

func appendBytes[T string | []byte](dst []byte, b T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}
