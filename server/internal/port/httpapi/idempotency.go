package httpapi

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
)

const idempotencyHeader = "Idempotency-Key"

// temporaryHeader marks an error of a write that a key does not store. It describes only this attempt.
const temporaryHeader = "Connect-Temporary"

// markTemporary sets temporaryHeader if it applies to an error code.
func markTemporary(w http.ResponseWriter, spec *commands.Spec, code string) {
	if spec.IsTemporary(code) {
		w.Header().Set(temporaryHeader, "true")
	}
}

// The IETF draft defines the header as an Item of RFC 8941 whose value is a String. These expressions follow that grammar.
const (
	stringChar = `(?:[ !#-\[\]-~]|\\["\\])`
	bareItem   = `-?\d{1,15}|-?\d{1,12}\.\d{1,3}|"` + stringChar + `*"|[A-Za-z*][\w!#$%&'*+.^\x60|~:/-]*|:[A-Za-z0-9+/=]*:|\?[01]`
	parameter  = `; *[a-z*][a-z0-9_.*-]*(?:=(?:` + bareItem + `))?`

	// keyPattern describes a bare or quoted key in the OpenAPI document.
	keyPattern = `^([!#-~][ -~]{0,254}|"` + stringChar + `{1,255}")$`
)

var (
	// quotedKey matches an Item, and the comma after it if the value is a list.
	quotedKey = regexp.MustCompile(`^"(` + stringChar + `*)"(?:` + parameter + `)*(?:$|[ \t]*(,))`)
	unescaper = strings.NewReplacer(`\"`, `"`, `\\`, `\`)
)

// parseKey returns the key in a header value, without quotes and parameters. It rejects an empty string and a list. Any other
// value that is not a quoted string is a bare key, which is used as it is.
func parseKey(value string) (key string, ok bool) {
	match := quotedKey.FindStringSubmatch(value)
	if match == nil {
		return value, true
	}
	return unescaper.Replace(match[1]), match[1] != "" && match[2] == ""
}

// withIdempotencyKey returns a request whose context carries the idempotency key of a write. It returns r itself for a read,
// and for a write whose header is missing or empty.
func withIdempotencyKey(r *http.Request, spec *commands.Spec, command []byte) (*http.Request, error) {
	values := slices.Compact(slices.Clone(r.Header[idempotencyHeader])) // a proxy may repeat the header
	header := strings.Join(values, ", ")
	if header == "" || spec.Kind == commands.Read {
		return r, nil
	}
	key, ok := parseKey(header)
	if !ok || len(values) > 1 {
		return nil, fmt.Errorf("%s is %.80q: want one value, either bare or a nonempty quoted string of printable ASCII; not applied",
			idempotencyHeader, header)
	}
	command, err := spec.Declaration.WithoutRoles(command) // a retry must match even if the user's roles have changed
	if err != nil {
		return nil, err
	}
	hashed := idempotency.NewKey(auth.User(r), spec.Name, header, command)
	hashed.Canonical = idempotency.NewID(auth.User(r), spec.Name, key)
	return r.WithContext(idempotency.NewContext(r.Context(), hashed)), nil
}
