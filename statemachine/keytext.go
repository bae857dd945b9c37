package statemachine

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// Listings print a Key as its parts, as in (lobby,7). No printed part contains a separator. Text
// after the parenthesis is appended to the key as it is, so (lobby)~ is a result of Key.End.

// keySeparators escapes the separators in a string literal.
var keySeparators = strings.NewReplacer(",", `\x2c`, ")", `\x29`)

// Syntax implements an interface of connect state, and is not for users.
func (Key) Syntax() (format, parse func(string) string) { return formatKey, parseKey }

func formatKey(key string) string {
	var words []string
	for _, part := range keyPartPattern().FindAllString(key, -1) {
		words = append(words, formatKeyPart(decodeKeyPart(part)))
	}
	if text := "(" + strings.Join(words, ",") + ")"; parseKey(text) == key {
		return text
	}
	return "()" + key // such as a string that was converted to a Key
}

// formatKeyPart quotes a string only if it has escapes, or could be taken for another type.
func formatKeyPart(part any) string {
	switch part := part.(type) {
	case nil:
		return "null"
	case []byte:
		text := string(part)
		quoted := keySeparators.Replace(strconv.Quote(text))
		if len(quoted) == len(text)+2 && parseKeyPart(text) == text {
			return text
		}
		return quoted
	case float64:
		return strconv.FormatFloat(part, 'e', -1, 64) // never like an integer
	case time.Time:
		return part.Format(time.RFC3339Nano)
	}
	return fmt.Sprint(part)
}

// parseKey is the inverse of formatKey. It also accepts a key in its stored form.
func parseKey(text string) string {
	list, hasParts := strings.CutPrefix(text, "(")
	if !hasParts {
		return text
	}

	list, suffix, _ := strings.Cut(list, ")")
	var key Key
	for word := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		key += NewKey(parseKeyPart(word))
	}
	return string(key) + suffix
}

// parseKeyPart returns an argument for NewKey. The first type that accepts the word is chosen.
func parseKeyPart(word string) any {
	if text, err := strconv.Unquote(word); err == nil {
		return text
	}
	quoted := strconv.Quote(word)
	for _, part := range []any{new(*int64), new(uint64), new(float64), new(bool), new(time.Time), new(netip.Addr)} {
		if json.Unmarshal([]byte(word), part) == nil || json.Unmarshal([]byte(quoted), part) == nil {
			return part
		}
	}
	return word
}
