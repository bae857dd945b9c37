package jsonform

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// Bytes are base64 in JSON, but in a query string clients also send raw text, and many values are
// valid in both forms. So a []byte parameter needs a tag, or base64Suffix at the end of its name.
const base64Suffix = ":base64"

// parameters returns the query parameters that ParseFields accepts.
func (t *Type) parameters() []field {
	if t.kind != value.KindStruct {
		return []field{{Type: t, name: "value"}} // ParseFields accepts any name
	}
	return t.fields
}

// UntaggedBytes returns the names of the query parameters that need base64Suffix.
func (t *Type) UntaggedBytes() (names []string) {
	for _, f := range t.parameters() {
		if f.argType().kind == value.KindBytes && !value.IsURLTag(f.tag.inURL) {
			names = append(names, f.name)
		}
	}
	return names
}

// UntaggedBytesAdvice returns the remedies for a []byte parameter that has no tag.
func UntaggedBytesAdvice(name string) string {
	return fmt.Sprintf(`send base64 as %s%s, or declare it as a field with the tag connect:%q or connect:%q`,
		name, base64Suffix, value.Base64Tag, value.RawTag)
}

// argType returns the type that parseRest decodes from each argument.
func (t *Type) argType() *Type {
	if t.isVariadic() {
		t = t.elem
	}
	for t.kind == value.KindPointer {
		t = t.elem
	}
	return t
}

// queryArg converts one value of the query parameter key to the form that parseArg reads.
func (f *field) queryArg(key, text string) ([]byte, error) {
	t, hasSuffix := f.argType(), strings.HasSuffix(key, base64Suffix)
	switch {
	case t.kind != value.KindBytes && hasSuffix:
		return nil, fmt.Errorf("%s: only an argument of type []byte accepts the suffix %s", sanitize(key), base64Suffix)
	case hasSuffix || f.tag.inURL == value.Base64Tag:
		decoded, err := base64.StdEncoding.DecodeString(restorePlus(text))
		if err != nil {
			return nil, t.parseError(sanitize(key), text, err)
		}
		return decoded, nil
	case t.kind == value.KindBytes && f.tag.inURL != value.RawTag:
		name := sanitize(key)
		return nil, fmt.Errorf("%s is a []byte, which could be raw text or base64 in a URL: %s",
			name, UntaggedBytesAdvice(name))
	case t.kind == value.KindBinary && !t.isText && !strings.Contains(text, `"`):
		return AppendString(nil, restorePlus(text)), nil // parseArg reads this kind as base64 in a JSON string
	}
	return []byte(text), nil
}

// restorePlus repairs base64 that was put into a query string without escaping, which turns each "+" into a space.
func restorePlus(text string) string { return strings.ReplaceAll(text, " ", "+") }
