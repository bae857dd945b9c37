package watch

import (
	"crypto/sha256"
	"encoding/hex"
	"sync"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/commands"
)

// Response is a response to a watched read. All watchers of the read share it and its cached encodings, and must not modify them.
type Response struct {
	Bytes []byte // as returned by the state machine

	json struct {
		sync.Once
		commands.JSONResponse
	}
	events struct {
		sync.Once
		text []byte
	}
	cursor struct {
		sync.Once
		text string
	}
	digest struct {
		sync.Once
		text string
	}
}

// JSON returns the response of a typed read as JSON.
func (r *Response) JSON(d *typed.Declaration) commands.JSONResponse {
	r.json.Do(func() { r.json.JSONResponse = commands.JSONOf(d, r.Bytes) })
	return r.json.JSONResponse
}

// Events returns the page of a feed as an event stream. encode runs once for the response.
func (r *Response) Events(encode func(page []byte) []byte) []byte {
	r.events.Do(func() { r.events.text = encode(r.Bytes) })
	return r.events.text
}

// FeedCursor returns the cursor of a page of the feed d, or "" if the response is an error.
func (r *Response) FeedCursor(d *typed.Declaration) string {
	r.cursor.Do(func() { r.cursor.text = d.FeedCursor(r.Bytes) })
	return r.cursor.text
}

// Digest returns a short hash of the response, which is the same on all nodes.
func (r *Response) Digest() string {
	r.digest.Do(func() {
		sum := sha256.Sum256(r.Bytes)
		r.digest.text = hex.EncodeToString(sum[:8])
	})
	return r.digest.text
}
