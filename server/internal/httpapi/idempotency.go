package httpapi

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/guard"
)

const (
	idempotencyHeader   = "Idempotency-Key"
	idempotencyKeyBytes = 255
)

// withIdempotencyKey returns a request whose context carries the idempotency key of a write. It returns r itself for a read,
// and for a write without the header.
//
// The hashes are stored in the log, so their inputs must not change. The fingerprint covers the encoded command, which does not
// depend on the formatting of the JSON or the order of its fields.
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
	scope := codec.AppendString(codec.AppendString(nil, guard.User(r)), spec.Name)
	id, fingerprint := sha256.Sum256(append(scope, key...)), sha256.Sum256(command)
	hashed := replica.IdempotencyKey{ID: [16]byte(id[:]), Fingerprint: [16]byte(fingerprint[:])}
	return r.WithContext(drive.WithIdempotencyKey(r.Context(), hashed)), nil
}
