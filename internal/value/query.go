package value

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
)

// Bytes are base64 in JSON, but raw in a query string. A query parameter is base64 if its name ends in base64Suffix, or if its
// field has the tag connect:"base64". For an untagged paging cursor, clients send both forms, so a value that could be either is rejected.
const base64Suffix = ":base64"

// The values of the struct tag connect that select the form of a []byte field in a query string.
const (
	RawTag    = "raw"
	Base64Tag = "base64"
)

var cursorName = regexp.MustCompile(`(?i)cursor|page|next|from|start|after|before`)

// IsURLTag reports whether the value of a connect tag is RawTag or Base64Tag.
func IsURLTag(tag string) bool { return tag == RawTag || tag == Base64Tag }

// IsCursorName reports whether a parameter is named like a paging cursor.
func IsCursorName(name string) bool { return cursorName.MatchString(name) }

// isCursor reports whether a []byte parameter is a paging cursor: it is named like one, and the response can supply its value.
func isCursor(name string, response *Type) bool {
	return IsCursorName(name) && response.containsKind(map[*Type]bool{}, kindBytes)
}

// decodeCursor returns the bytes of a cursor whose field has no tag.
func decodeCursor(key, text string) ([]byte, error) {
	if _, err := base64.StdEncoding.Strict().DecodeString(restorePlus(text)); err != nil || text == "" {
		return []byte(text), nil
	}
	return nil, fmt.Errorf(`%s = %q could be raw text or base64: send base64 as %[1]s:base64, or tag `+
		`the field connect:"base64" or connect:"raw"`, sanitize(key), excerpt(text))
}

// argType returns the type that parseRest decodes from each argument.
func (t *Type) argType() *Type {
	if t.isVariadic() {
		t = t.elem
	}
	for t.kind == kindPointer {
		t = t.elem
	}
	return t
}

// queryArg converts one value of the query parameter key to the form that parseArg reads.
func (f *field) queryArg(key, text string, response *Type) ([]byte, error) {
	t, hasSuffix := f.argType(), strings.HasSuffix(key, base64Suffix)
	switch {
	case t.kind != kindBytes && hasSuffix:
		return nil, fmt.Errorf("%s: only an argument of type []byte accepts the suffix %s", sanitize(key), base64Suffix)
	case hasSuffix || f.tag.inURL == Base64Tag:
		decoded, err := base64.StdEncoding.DecodeString(restorePlus(text))
		if err != nil {
			return nil, t.parseError(sanitize(key), text, err)
		}
		return decoded, nil
	case t.kind == kindBytes && f.tag.inURL != RawTag && isCursor(key, response):
		return decodeCursor(key, text)
	case t.kind == kindBinary && !t.isText && !strings.Contains(text, `"`):
		return AppendString(nil, restorePlus(text)), nil // parseArg reads this kind as base64 in a JSON string
	}
	return []byte(text), nil
}

// restorePlus repairs base64 that was put into a query string without escaping, which turns each "+" into a space.
func restorePlus(text string) string { return strings.ReplaceAll(text, " ", "+") }
