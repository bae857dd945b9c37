package watch

import (
	"crypto/sha256"
	"encoding/hex"
	"sync"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/server/internal/commands"
)

// Answer is a response to a watched read. All watchers of the read share it and its cached encodings, and must not modify them.
type Answer struct {
	Bytes []byte // as returned by the state machine

	json struct {
		sync.Once
		commands.JSONAnswer
	}
	digest struct {
		sync.Once
		text string
	}
}

// JSON returns the response of a typed read as JSON.
func (a *Answer) JSON(d *typed.Declaration) commands.JSONAnswer {
	a.json.Do(func() { a.json.JSONAnswer = commands.JSONOf(d, a.Bytes) })
	return a.json.JSONAnswer
}

// Digest returns a short hash of the response, which is the same on all nodes.
func (a *Answer) Digest() string {
	a.digest.Do(func() {
		sum := sha256.Sum256(a.Bytes)
		a.digest.text = hex.EncodeToString(sum[:8])
	})
	return a.digest.text
}
