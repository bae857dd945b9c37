package watch

import (
	"crypto/sha256"
	"encoding/hex"
	"sync"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/server/internal/commands"
)

// Answer is one answer of a read. All its subscribers share it and its other forms, which must not be changed.
type Answer struct {
	Bytes []byte // as the state machine has returned it

	json struct {
		sync.Once
		commands.JSONAnswer
	}
	digest struct {
		sync.Once
		text string
	}
}

// JSON returns the answer of a typed read as JSON.
func (a *Answer) JSON(d *typed.Declaration) commands.JSONAnswer {
	a.json.Do(func() { a.json.JSONAnswer = commands.JSONOf(d, a.Bytes) })
	return a.json.JSONAnswer
}

// Digest returns a short text that is the same for equal answers on all nodes, and differs for different ones.
func (a *Answer) Digest() string {
	a.digest.Do(func() {
		sum := sha256.Sum256(a.Bytes)
		a.digest.text = hex.EncodeToString(sum[:8])
	})
	return a.digest.text
}
