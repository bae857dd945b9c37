package block

import (
	"encoding/binary"

	"github.com/connectraft/connect/internal/system/codec"
)

// Outcome says what became of a part of a block.
type Outcome uint8

// The outcomes.
const (
	Written  Outcome = iota // a write was applied; its answer follows
	Read                    // a read was answered; its answer follows
	Panicked                // the service panicked on a read; the panic and its stack follow, for the log
	TooLarge                // no answer: the answers were too large, or the reads took too long. A write was still applied
)

// Answer is the answer to a part of a block.
type Answer struct {
	Outcome Outcome
	Bytes   []byte // as the command alone would be answered
}

// The answer to a block begins with a byte that no other answer begins with:
//
//	16    outcome │ length │ answer │ …    of each part
//	17                                     something that the guard names has changed
const (
	carriedOut = 16
	changed    = 17
)

// AppendAnswers appends the answer to a block that was carried out.
func AppendAnswers(dst []byte, answers []Answer) []byte {
	dst = append(dst, carriedOut)
	for _, a := range answers {
		dst = append(binary.AppendUvarint(append(dst, byte(a.Outcome)), uint64(len(a.Bytes))), a.Bytes...)
	}
	return dst
}

// AppendChanged appends the answer to a block that changed nothing because of its guard.
func AppendChanged(dst []byte) []byte { return append(dst, changed) }

// IsAnswer reports whether an answer is that to a block.
func IsAnswer(answer []byte) bool {
	return len(answer) > 0 && (answer[0] == carriedOut || answer[0] == changed)
}

// ParseAnswers reads the answer to a block; ok is false if it was not carried out. The answers alias src.
func ParseAnswers(src []byte) (answers []Answer, ok bool, err error) {
	r := codec.NewReader(src)
	switch r.U8() {
	case changed:
		return nil, false, nil
	case carriedOut:
	default:
		return nil, false, ErrMalformed
	}
	for len(r.Rest()) > 0 {
		answers = append(answers, Answer{Outcome(r.U8()), r.Bytes()})
	}
	if r.Failed() {
		return nil, false, ErrMalformed
	}
	return answers, true, nil
}
