package value

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
)

// Bytes are base64 in JSON, but raw in a query string. A query parameter is base64 if its name ends in base64Suffix, or if its
// field has the tag connect:"base64". For an untagged paging cursor, clients send both forms, so a CursorRule decides.
const base64Suffix = ":base64"

// The values of the struct tag connect that select the form of a []byte field in a query string.
const (
	RawTag    = "raw"
	Base64Tag = "base64"
)

var (
	cursorName = regexp.MustCompile(`(?i)cursor|page|next|from|start|after|before`)
	plainWord  = regexp.MustCompile(`^[A-Z]?[a-z0-9/]+$`)
	plainKey   = regexp.MustCompile(`^[\pL\pN _:./@-]+$`)
)

// CursorRule selects how paging cursors without a tag are read.
type CursorRule struct {
	// Form is RawTag to decode no cursor, or Base64Tag to decode each that is valid base64. With any other value, looksRaw guesses.
	Form string
	// OnGuess, if set, is called for each guess. field is empty if the arguments are not a struct.
	OnGuess func(field string)
}

// decode returns the bytes of a cursor.
func (r CursorRule) decode(field, text string) []byte {
	decoded, err := base64.StdEncoding.Strict().DecodeString(restorePlus(text))
	switch {
	case err != nil, text == "", r.Form == RawTag:
		return []byte(text)
	case r.Form == Base64Tag:
		return decoded
	}
	if r.OnGuess != nil {
		r.OnGuess(field)
	}
	if looksRaw(text, decoded) {
		return []byte(text)
	}
	return decoded
}

// IsURLTag reports whether the value of a connect tag is RawTag or Base64Tag.
func IsURLTag(tag string) bool { return tag == RawTag || tag == Base64Tag }

// IsCursorName reports whether a parameter is named like a paging cursor.
func IsCursorName(name string) bool { return cursorName.MatchString(name) }

// isCursor reports whether a []byte parameter is a paging cursor: it is named like one, and the response can supply its value.
func isCursor(name string, response *Type) bool {
	return IsCursorName(name) && response.containsKind(map[*Type]bool{}, kindBytes)
}

// looksRaw reports whether valid base64 is more likely a word, such as "user", than a cursor. Base64 usually has padding or
// capitals after its first character. Without them, it is a cursor only if it decodes to a readable key, as "cmlv" does to "rio".
func looksRaw(text string, decoded []byte) bool {
	return plainWord.MatchString(text) && !plainKey.Match(decoded)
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
func (f *field) queryArg(key, text string, response *Type, rule CursorRule) ([]byte, error) {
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
		return rule.decode(f.name, text), nil
	case t.kind == kindBinary && !t.isText && !strings.Contains(text, `"`):
		return appendString(nil, restorePlus(text)), nil // parseArg reads this kind as base64 in a JSON string
	}
	return []byte(text), nil
}

// restorePlus repairs base64 that was put into a query string without escaping, which turns each "+" into a space.
func restorePlus(text string) string { return strings.ReplaceAll(text, " ", "+") }
