package resp

import (
	"math"
	"strconv"
	"strings"
)

// Version is a version of the protocol. Its methods append values to dst. For a type that version 2 lacks, they append
// what Redis sends instead: a bulk string or an array.
type Version uint8

// The versions of the protocol.
const (
	V2 Version = 2
	V3 Version = 3
)

// AppendNull appends the null.
func (v Version) AppendNull(dst []byte) []byte {
	if v == V3 {
		return append(dst, "_\r\n"...)
	}
	return append(dst, "$-1\r\n"...)
}

// AppendNullArray appends the null that stands in the place of an array.
func (v Version) AppendNullArray(dst []byte) []byte {
	if v == V3 {
		return append(dst, "_\r\n"...)
	}
	return append(dst, "*-1\r\n"...)
}

// AppendBool appends a boolean, which is 1 or 0 in version 2.
func (v Version) AppendBool(dst []byte, b bool) []byte {
	switch {
	case v == V3 && b:
		return append(dst, "#t\r\n"...)
	case v == V3:
		return append(dst, "#f\r\n"...)
	case b:
		return append(dst, ":1\r\n"...)
	}
	return append(dst, ":0\r\n"...)
}

// AppendUint appends an unsigned integer, as a big number if it exceeds int64.
func (v Version) AppendUint(dst []byte, n uint64) []byte {
	if n > math.MaxInt64 {
		return v.AppendBigNumber(dst, strconv.FormatUint(n, 10))
	}
	return AppendInt(dst, int64(n))
}

// AppendBigNumber appends an integer of any size by its digits.
func (v Version) AppendBigNumber(dst []byte, digits string) []byte {
	if v == V3 {
		return appendLine(dst, '(', digits)
	}
	return AppendBulk(dst, digits)
}

// AppendFloat appends a number, which is a bulk string in version 2.
func (v Version) AppendFloat(dst []byte, f float64) []byte {
	var digits []byte
	switch {
	case math.IsInf(f, 1):
		digits = []byte("inf")
	case math.IsInf(f, -1):
		digits = []byte("-inf")
	case math.IsNaN(f):
		digits = []byte("nan")
	default:
		digits = strconv.AppendFloat(make([]byte, 0, 32), f, 'f', -1, 64)
	}
	if v == V3 {
		return append(append(append(dst, ','), digits...), "\r\n"...)
	}
	return AppendBulk(dst, digits)
}

// AppendDouble appends a floating-point number by its digits.
func (v Version) AppendDouble(dst []byte, digits string) []byte {
	if v == V3 {
		return appendLine(dst, ',', digits)
	}
	return AppendBulk(dst, digits)
}

// AppendVerbatim appends a verbatim string: text to be shown to people unchanged.
func (v Version) AppendVerbatim(dst []byte, text string) []byte {
	return v.AppendFormatted(dst, "txt", text)
}

// AppendFormatted appends a verbatim string in any format, whose name is cut or padded to three bytes.
func (v Version) AppendFormatted(dst []byte, format, text string) []byte {
	if v != V3 {
		return AppendBulk(dst, text)
	}
	prefix := []byte("   :")
	copy(prefix[:3], format)
	dst = appendHead(dst, '=', len(prefix)+len(text))
	return append(append(append(dst, prefix...), text...), "\r\n"...)
}

// AppendMap appends the header of a map; the caller appends the keys and values. Version 2 uses a flat array.
func (v Version) AppendMap(dst []byte, entries int) []byte {
	if v == V3 {
		return appendHead(dst, '%', entries)
	}
	return AppendArray(dst, 2*entries)
}

// AppendSet appends the header of a set.
func (v Version) AppendSet(dst []byte, values int) []byte {
	if v == V3 {
		return appendHead(dst, '~', values)
	}
	return AppendArray(dst, values)
}

// AppendPush appends the header of a push message, which answers no command. Only version 3 has them.
func AppendPush(dst []byte, values int) []byte { return appendHead(dst, '>', values) }

// AppendArray appends the header of an array.
func AppendArray(dst []byte, values int) []byte { return appendHead(dst, '*', values) }

// AppendInt appends an integer.
func AppendInt(dst []byte, n int64) []byte {
	return append(strconv.AppendInt(append(dst, ':'), n, 10), "\r\n"...)
}

// AppendBulk appends a string of any bytes.
func AppendBulk[T string | []byte](dst []byte, s T) []byte {
	if cap(dst) == 0 { // the usual answer of a read: allocate once
		dst = make([]byte, 0, len(s)+len("$1048576\r\n\r\n"))
	}
	return append(append(appendHead(dst, '$', len(s)), s...), "\r\n"...)
}

// AppendSimple appends a short text, such as OK. Ends of lines in it become spaces.
func AppendSimple(dst []byte, text string) []byte { return appendLine(dst, '+', text) }

// AppendOK appends the answer of a command that has nothing more to say.
func AppendOK(dst []byte) []byte { return append(dst, "+OK\r\n"...) }

// AppendError appends an error. Its first word says what kind it is. Ends of lines in it become spaces.
func AppendError(dst []byte, text string) []byte { return appendLine(dst, '-', text) }

func appendHead(dst []byte, kind byte, n int) []byte {
	return append(strconv.AppendInt(append(dst, kind), int64(n), 10), "\r\n"...)
}

var oneLine = strings.NewReplacer("\r", " ", "\n", " ")

func appendLine(dst []byte, kind byte, text string) []byte {
	if strings.ContainsAny(text, "\r\n") {
		text = oneLine.Replace(text)
	}
	return append(append(append(dst, kind), text...), "\r\n"...)
}
