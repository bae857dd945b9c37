package value

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strings"
)

// Bytes are base64 in JSON, but raw in a query string. Existing clients depend on both, and a value such as "user" is valid in both
// forms, so the form cannot be detected. A query parameter is therefore base64 in only two cases: its name ends in base64Suffix, or it
// is a paging cursor.
const base64Suffix = ":base64"

var cursorName = regexp.MustCompile(`(?i)cursor|page|next|from|start|after|before`)

// isCursor reports whether a parameter of bytes is a paging cursor: it is named like one, and the response can supply its value.
func isCursor(name string, response *Type) bool {
	return cursorName.MatchString(name) && response.hasBytes(map[*Type]bool{})
}

func (t *Type) hasBytes(seen map[*Type]bool) bool {
	if t == nil || seen[t] {
		return false
	}
	seen[t] = true
	for _, f := range t.fields {
		if f.hasBytes(seen) {
			return true
		}
	}
	return t.kind == kindBytes || t.elem.hasBytes(seen)
}

// wordType returns the type that parseRest reads from each word.
func (t *Type) wordType() *Type {
	if t.takesRest() {
		t = t.elem
	}
	for t.kind == kindPointer {
		t = t.elem
	}
	return t
}

// queryWord converts one value of the query parameter key to the form that parseWord reads.
func (t *Type) queryWord(key, text string, response *Type) ([]byte, error) {
	isExplicit := strings.HasSuffix(key, base64Suffix)
	switch {
	case t.kind == kindBytes && (isExplicit || isCursor(key, response)):
		decoded, err := base64.StdEncoding.Strict().DecodeString(restorePlus(text))
		if err == nil {
			return decoded, nil
		}
		if isExplicit {
			return nil, t.notA(shown(key), text, err)
		}
		// A cursor that is not valid base64 stays raw.
	case isExplicit:
		return nil, fmt.Errorf("%s: only an argument of type []byte accepts the suffix %s", shown(key), base64Suffix)
	case t.kind == kindBinary && !t.isText && !strings.Contains(text, `"`):
		return appendString(nil, restorePlus(text)), nil // parseWord reads this kind as base64 in a JSON string
	}
	return []byte(text), nil
}

// restorePlus repairs base64 that was put into a query string without escaping, which turns each "+" into a space.
func restorePlus(text string) string { return strings.ReplaceAll(text, " ", "+") }
