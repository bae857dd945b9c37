package commands

import (
	"encoding/binary"
	"time"

	"github.com/connectraft/connect/internal/system/codec"
)

// Wait is the response of a command that would block. Like any response, it is identical on all replicas. Clients never receive
// it: the Redis port blocks and retries, and the other ports return Final.
type Wait struct {
	Timeout time.Duration // 0 means no timeout
	Keys    []Version     // the keys to wait on; if empty, any state change triggers a retry
	Retry   []byte        // if not nil, the encoded command to use for retries
	Final   []byte        // the reply on timeout
}

// Version is a statemachine.Versioner key and the version that the command observed.
type Version struct {
	Key    string
	Number uint64
}

// waitFormat marks an encoded Wait. No RESP reply starts with this byte. All integers are uvarints, and Retry is optional:
//
//	waitFormat │ timeout │ key count │ (length │ key │ version)… │ [waitFormat │ length │ Retry] │ Final
const waitFormat = 0

// Append appends the encoding of w to dst.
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

// IsWait reports whether the response to a RESP command is an encoded Wait.
func IsWait(response []byte) bool { return len(response) > 0 && response[0] == waitFormat }

// ParseWait decodes a response for which IsWait is true. Final aliases the response.
func ParseWait(response []byte) Wait {
	r := codec.NewReader(response[1:])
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

// Final returns the reply to a RESP command for a client that cannot block.
func (s *Spec) Final(response []byte) []byte {
	if s.Waits && IsWait(response) {
		response = ParseWait(response).Final
	}
	return ForClient(response)
}
