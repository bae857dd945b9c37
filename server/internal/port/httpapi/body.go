package httpapi

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/socket"
)

var errEncoding = errors.New("unsupported Content-Encoding")

const gzipMagic = "\x1f\x8b"

// reservation is a request's share of the budget for large commands. It covers first the decompressed body, and then the command.
type reservation struct {
	backend *backend.Backend
	bytes   int64
}

// resize changes the reservation to cover size bytes, or returns socket.ErrNoMemory. Small sizes are free.
func (r *reservation) resize(size int64) error {
	size = min(size, r.backend.Config.Limits.Command) // anything larger is rejected immediately
	if size <= socket.LargeBytes {
		size = 0
	}
	if size > r.bytes && !r.backend.Memory.TryAcquire(size-r.bytes) {
		return socket.ErrNoMemory
	}
	if size < r.bytes {
		r.backend.Memory.Release(r.bytes - size)
	}
	r.bytes = size
	return nil
}

func (r *reservation) release() { _ = r.resize(0) } // shrinking cannot fail

// decodeBody returns the body of a request as uncompressed UTF-8. limits.command bounds it both before and after decompression.
//
// Plain JSON is accepted under any Content-Encoding, because clients put charsets there, and proxies decompress without removing it.
func (a *api) decodeBody(w http.ResponseWriter, r *http.Request, held *reservation) ([]byte, error) {
	limit := a.backend.Config.Limits.Command
	var body io.Reader = http.MaxBytesReader(w, r.Body, limit)
	encoding := strings.ToLower(strings.Join(r.Header.Values("Content-Encoding"), ", "))
	claimsGzip := strings.Contains(encoding, "gzip")
	if claimsGzip {
		buffered := bufio.NewReader(body)
		if start, _ := buffered.Peek(len(gzipMagic)); string(start) == gzipMagic { // the next read repeats any error
			return readGzip(w, buffered, limit, held)
		}
		body = buffered
	}
	text, err := readBody(body, r.ContentLength, held)
	isSupported := claimsGzip || encoding == "" || encoding == "identity"
	if !isSupported && len(bytes.TrimSpace(text)) > 0 && !json.Valid(text) {
		return nil, fmt.Errorf("%w %.80q: want gzip or none", errEncoding, encoding)
	}
	return text, err
}

func readGzip(w http.ResponseWriter, body io.Reader, limit int64, held *reservation) (text []byte, err error) {
	decompressed, err := gzip.NewReader(body)
	if err == nil {
		text, err = readBody(http.MaxBytesReader(w, decompressed, limit), -1, held)
	}
	if err != nil {
		return nil, fmt.Errorf("decompress the body with gzip: %w", err)
	}
	return text, nil
}

// readBody reserves memory for a body and reads it; size is -1 if it is not known.
func readBody(body io.Reader, size int64, held *reservation) ([]byte, error) {
	if size < 0 {
		start, err := io.ReadAll(io.LimitReader(body, socket.LargeBytes))
		if err != nil {
			return nil, err
		}
		if len(start) < socket.LargeBytes {
			return withoutByteOrderMark(start), nil
		}
		body, size = io.MultiReader(bytes.NewReader(start), body), math.MaxInt64
	}
	if err := held.resize(size); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	return withoutByteOrderMark(text), nil
}

// withoutByteOrderMark returns a body as UTF-8 without a byte order mark. JSON itself begins with an ASCII character.
func withoutByteOrderMark(body []byte) []byte {
	if len(body) == 0 || body[0] < utf8.RuneSelf {
		return body
	}
	return []byte(input.Text(body))
}
