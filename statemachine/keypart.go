package statemachine

import (
	"math"
	"net/netip"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
)

// keyPartPattern matches one encoded part; see the tags in key.go.
var keyPartPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`_|b.|[fnp].{16}|t.{25}|(a\d\d)?s[^!]*!`)
})

// keyEscapes converts the escapes of a string part to those of a Go string literal.
var keyEscapes = strings.NewReplacer(`\`, `\\`, string(escapeLow), `\x`, string(escapeHigh), `\x`)

// Part returns the part of k at position i, which starts at 0:
//
//	id, ok := statemachine.NewKey("lobby", 7).Part[int](1)
//
// ok is false if k has no such part, if the part is nil, or if T cannot hold it exactly. For a part
// that was a pointer, T is the type of its target. Times are returned in UTC.
func (k Key) Part[T any](i int) (part T, ok bool) {
	ok = k.readPart(i, reflect.ValueOf(&part).Elem())
	return part, ok
}

// readPart implements Part. It leaves target unchanged if it returns false.
func (k Key) readPart(i int, target reflect.Value) bool {
	parts := keyPartPattern().FindAllString(string(k), i+1)
	if i < 0 || i >= len(parts) {
		return false
	}

	// A conversion may change the value, so its result is encoded again.
	part, t := reflect.ValueOf(decodeKeyPart(parts[i])), target.Type()
	if !part.IsValid() || !part.CanConvert(t) || NewKey(part.Convert(t).Interface()) != Key(parts[i]) {
		return false
	}
	target.Set(part.Convert(t))
	return true
}

// decodeKeyPart decodes a match of keyPartPattern. It ignores malformed digits and escapes, which
// readPart detects. A string is returned as bytes.
func decodeKeyPart(text string) any {
	switch tag, body := text[0], text[1:]; tag {
	case tagAddress:
		var address netip.Addr
		_ = address.UnmarshalBinary(decodeKeyPart(body[2:]).([]byte))
		return address
	case tagBool:
		return body == "1"
	case tagFloat:
		if bits := parseHex(body); bits>>63 == 1 {
			return math.Float64frombits(bits &^ (1 << 63))
		}
		return math.Float64frombits(^parseHex(body))
	case tagNegative:
		return int64(parseHex(body))
	case tagUnsigned:
		return parseHex(body)
	case tagString:
		unescaped, _ := strconv.Unquote(`"` + keyEscapes.Replace(body[:len(body)-1]) + `"`)
		return []byte(unescaped)
	case tagTime:
		return time.Unix(int64(parseHex(body[1:17])), int64(parseHex(body[17:]))).UTC()
	}
	return nil
}

func parseHex(digits string) uint64 {
	n, _ := strconv.ParseUint(digits, 16, 64)
	return n
}
