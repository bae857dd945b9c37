package txn

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/system/codec"
)

// Outcome is the status of one command in a transaction.
type Outcome uint8

// The values of Outcome.
const (
	Written  Outcome = iota // a write was applied; its response follows
	Read                    // a read succeeded; its response follows
	Panicked                // a read panicked; the panic value and stack trace follow, for logging
	TooLarge                // no response, because a size or time limit was exceeded; a write was still applied
)

// Response is the response to one command in a transaction.
type Response struct {
	Outcome Outcome
	Bytes   []byte // encoded as it would be outside a transaction
}

// A transaction's response starts with a byte that distinguishes it from all other responses:
//
//	16    outcome │ length │ response │ …    executed: one record per command
//	17                                       aborted: the guard failed
const (
	executed = 16
	aborted  = 17
)

// AppendResponses appends the response to an executed transaction.
func AppendResponses(dst []byte, responses []Response) []byte {
	dst = append(dst, executed)
	for _, a := range responses {
		dst = append(binary.AppendUvarint(append(dst, byte(a.Outcome)), uint64(len(a.Bytes))), a.Bytes...)
	}
	return dst
}

// AppendAborted appends the response to a transaction that was aborted because its Guard failed.
func AppendAborted(dst []byte) []byte { return append(dst, aborted) }

// IsResponse reports whether response belongs to a transaction.
func IsResponse(response []byte) bool {
	return len(response) > 0 && (response[0] == executed || response[0] == aborted)
}

// ParseResponses decodes a transaction's response. ok is false if the transaction was aborted. The results alias src.
func ParseResponses(src []byte) (responses []Response, ok bool, err error) {
	r := codec.NewReader(src)
	switch r.U8() {
	case aborted:
		return nil, false, nil
	case executed:
	default:
		return nil, false, ErrMalformed
	}
	for len(r.Rest()) > 0 {
		responses = append(responses, Response{Outcome(r.U8()), r.Bytes()})
	}
	if r.Failed() {
		return nil, false, ErrMalformed
	}
	return responses, true, nil
}
