package httpapi

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/server/internal/socket"
)

var errEncoding = errors.New("unsupported Content-Encoding")

// decodeBody returns the body of a request, decompressed. limits.command bounds it both before and after decompression.
func (a *api) decodeBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	limit := a.backend.Config.Limits.Command
	body := http.MaxBytesReader(w, r.Body, limit)
	switch encoding := strings.ToLower(strings.Join(r.Header.Values("Content-Encoding"), ", ")); encoding {
	case "", "identity":
		return a.readBody(body, r.ContentLength)
	case "gzip", "x-gzip":
		var text []byte
		decompressed, err := gzip.NewReader(body)
		if err == nil {
			text, err = a.readBody(http.MaxBytesReader(w, decompressed, limit), -1)
		}
		if err != nil {
			return nil, fmt.Errorf("decompress the body with gzip: %w", err)
		}
		return text, nil
	default:
		return nil, fmt.Errorf("%w %.80q: want gzip or none", errEncoding, encoding)
	}
}

// readBody reads a body; size is -1 if it is not known. A large body holds memory from the budget of all clients while
// it arrives.
func (a *api) readBody(body io.Reader, size int64) (begun []byte, err error) {
	if size < 0 {
		begun, err = io.ReadAll(io.LimitReader(body, socket.LargeBytes))
		if err != nil || len(begun) < socket.LargeBytes {
			return begun, err
		}
		size = a.backend.Config.Limits.Command
	}
	if size = min(size, a.backend.Config.Limits.Command); size > socket.LargeBytes {
		if !a.backend.Memory.TryAcquire(size) {
			return nil, socket.ErrNoMemory
		}
		defer a.backend.Memory.Release(size)
	}
	rest, err := io.ReadAll(body)
	return append(begun, rest...), err
}

// withoutByteOrderMark returns a body as UTF-8 without a byte order mark. JSON itself begins with an ASCII character.
func withoutByteOrderMark(body []byte) []byte {
	if len(body) == 0 || body[0] < utf8.RuneSelf {
		return body
	}
	return []byte(input.Text(body))
}
