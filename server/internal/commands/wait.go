package commands

import (
	"encoding/binary"
	"time"

	"github.com/connectraft/connect/internal/system/codec"
)

// Wait is the answer of a command that has nothing yet. It travels like any answer, so it is the same on every replica. A client never
// sees it: the Redis port waits, and everything else passes on Final.
type Wait struct {
	Timeout time.Duration // 0 = none
	Keys    []Version     // none = any change of the state may help
	Retry   []byte        // the encoded command of the next attempts; nil = the same
	Final   []byte        // the reply when the time is up
}

// Version is a key of a statemachine.Versioner, with the version that a command has seen.
type Version struct {
	Key    string
	Number uint64
}

// An encoded Wait begins with this byte, which no reply in RESP begins with. Then come, with varints, the timeout, the count of keys,
// each key with its length before it and its version after it, and the final reply. If there is a Retry, it comes before the final
// reply: this byte again, its length and its bytes.
const waitFormat = 0

// Append appends the encoding.
func (w *Wait) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(append(dst, waitFormat), uint64(w.Timeout))
	dst = binary.AppendUvarint(dst, uint64(len(w.Keys)))
	for _, k := range w.Keys {
		dst = binary.AppendUvarint(codec.AppendString(dst, k.Key), k.Number)
	}
	if w.Retry != nil {
		dst = codec.AppendString(append(dst, waitFormat), string(w.Retry))
	}
	return append(dst, w.Final...)
}

// IsWait reports whether the answer to a RESP command is a Wait.
func IsWait(answer []byte) bool { return len(answer) > 0 && answer[0] == waitFormat }

// ParseWait decodes an answer for which IsWait is true. Final aliases the answer.
func ParseWait(answer []byte) Wait {
	r := codec.NewReader(answer[1:])
	w := Wait{Timeout: time.Duration(r.Uvarint())}
	for count := r.Uvarint(); count > 0 && !r.Failed(); count-- {
		w.Keys = append(w.Keys, Version{r.String(), r.Uvarint()})
	}
	if w.Final = r.Rest(); IsWait(w.Final) {
		r = codec.NewReader(w.Final[1:])
		w.Retry = []byte(r.String())
		w.Final = r.Rest()
	}
	return w
}

// Final returns the reply to a RESP command for a client that does not wait.
func (s *Spec) Final(answer []byte) []byte {
	if s.Waits && IsWait(answer) {
		answer = ParseWait(answer).Final
	}
	return ForClient(answer)
}
