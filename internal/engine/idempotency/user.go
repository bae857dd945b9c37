package idempotency

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
)

// User identifies the owner of a session or a key. It is 0 for an anonymous client and for a caller in the node's process. Sessions
// and keys that were created without a replica.Envelope also belong to user 0.
type User uint64

// UserOf returns the User with the given name. The result is stored, so its computation must not change.
func UserOf(name string) User {
	if name == "" {
		return 0
	}
	hash := sha256.Sum256([]byte(name))
	return User(max(1, binary.LittleEndian.Uint64(hash[:])))
}

type userContextKey struct{}

// WithUser returns a context that makes node.Group.OpenSession and CloseSession act for the named user.
func WithUser(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, userContextKey{}, UserOf(name))
}

// UserFromContext returns the user in ctx, or 0.
func UserFromContext(ctx context.Context) User {
	user, _ := ctx.Value(userContextKey{}).(User)
	return user
}
