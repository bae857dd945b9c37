package server

import (
	"fmt"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
)

// Simple is a RESP simple string, such as OK.
type Simple string

// Verbatim is a RESP verbatim string, which redis-cli prints without quoting.
type Verbatim string

// Formatted is a RESP verbatim string with an explicit format, such as "mkd"; [Verbatim] always uses "txt". Format is
// truncated or padded with spaces to three bytes.
type Formatted struct{ Format, Text string }

// BigNumber is a RESP big number: an integer of any size, in decimal.
type BigNumber string

// Double is a floating-point response that is already formatted. Use it when the default formatting of a float64 is not
// suitable.
type Double string

// ExactError is an error that is sent to the client unchanged, without the "ERR " prefix. Use it to relay errors from
// another source, such as a script. The prefix is still added if the text starts with a reserved code.
type ExactError = commands.ExactError

// Map is an ordered map response: keys alternate with their values.
type Map []any

// Set is a set response, whose elements are sent in the given order.
type Set []any

// Pairs is a flat list of pairs, such as members alternating with their scores. RESP3 encodes it as an array of
// two-element arrays, and RESP2 as one flat array.
type Pairs []any

// PairedMap is a [Map] that RESP2 encodes as an array of key-value pairs, like the response of XREAD.
type PairedMap []any

// NullArray is the null array of RESP2, which Redis returns when BLPOP times out. In RESP3 it is the same as nil.
const NullArray = nullArray(0)

type nullArray uint8

// appendReply appends an answer, or an error if the answer has no RESP form.
func appendReply(dst []byte, v resp.Version, answer any) []byte {
	start := len(dst)
	dst, ok := appendAnswer(dst, v, answer)
	if !ok {
		return commands.AppendError(dst[:start], noForm(answer))
	}
	return dst
}

// appendAnswer appends an answer in a version of RESP, as the table at [RESP] shows. ok is false if the answer has no
// RESP form; the appended bytes are then useless.
func appendAnswer(dst []byte, v resp.Version, answer any) (_ []byte, ok bool) {
	switch a := answer.(type) {
	case nil, int64, uint64, bool, float64, string, []byte:
		return commands.AppendTree(dst, v, answer), true
	case nullArray:
		return v.AppendNullArray(dst), true
	case int:
		return resp.AppendInt(dst, int64(a)), true
	case Simple:
		return resp.AppendSimple(dst, string(a)), true
	case Verbatim:
		return v.AppendVerbatim(dst, string(a)), true
	case Formatted:
		return v.AppendFormatted(dst, a.Format, a.Text), true
	case BigNumber:
		return v.AppendBigNumber(dst, string(a)), true
	case Double:
		return v.AppendDouble(dst, string(a)), true
	case error:
		return commands.AppendError(dst, a), true
	case []string:
		return appendArray(dst, v, a)
	case [][]byte:
		return appendArray(dst, v, a)
	case []any:
		return appendArray(dst, v, a)
	case Map:
		return appendItems(v.AppendMap(dst, len(a)/2), v, a)
	case Set:
		return appendItems(v.AppendSet(dst, len(a)), v, a)
	case Pairs:
		if v != resp.V3 {
			return appendArray(dst, v, a)
		}
		return appendPairs(dst, v, a)
	case PairedMap:
		if v != resp.V3 {
			return appendPairs(dst, v, a)
		}
		return appendAnswer(dst, v, Map(a))
	}
	return appendByReflection(dst, v, answer)
}

func appendPairs(dst []byte, v resp.Version, items []any) (_ []byte, ok bool) {
	dst, ok = resp.AppendArray(dst, len(items)/2), true
	for i := 0; i+1 < len(items) && ok; i += 2 {
		dst, ok = appendArray(dst, v, items[i:i+2])
	}
	return dst, ok
}

func appendArray[T any](dst []byte, v resp.Version, items []T) (_ []byte, ok bool) {
	return appendItems(resp.AppendArray(dst, len(items)), v, items)
}

func appendItems[T any](dst []byte, v resp.Version, items []T) (_ []byte, ok bool) {
	for _, item := range items {
		if dst, ok = appendAnswer(dst, v, item); !ok {
			return dst, false
		}
	}
	return dst, true
}

// noForm is the error that replaces an answer without a RESP form.
func noForm(answer any) error {
	return fmt.Errorf("the service answered with a %T, which has no RESP form", answer)
}
