package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/guard"
)

const (
	idempotencyHeader   = "Idempotency-Key"
	idempotencyKeyBytes = 255
)

// withIdempotencyKey returns a request whose context carries the idempotency key of a write. It returns r itself for a read,
// and for a write without the header.
func withIdempotencyKey(r *http.Request, spec *commands.Spec, command []byte) (*http.Request, error) {
	values := r.Header[idempotencyHeader]
	if len(values) == 0 || spec.Kind == commands.Read {
		return r, nil
	}
	key := values[0]
	isUnprintable := func(c rune) bool { return c < ' ' || c > '~' }
	if len(values) > 1 || key == "" || len(key) > idempotencyKeyBytes || strings.ContainsFunc(key, isUnprintable) {
		return nil, fmt.Errorf("%s is %.80q: want one value of 1 to %d printable ASCII characters; not applied",
			idempotencyHeader, strings.Join(values, ", "), idempotencyKeyBytes)
	}
	hashed := idempotency.NewKey(guard.User(r), spec.Name, key, command)
	return r.WithContext(idempotency.NewContext(r.Context(), hashed)), nil
}
