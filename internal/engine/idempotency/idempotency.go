// Package idempotency defines the keys that deduplicate HTTP writes and the users who own keys and sessions, and passes both from a
// port to the node. Package replica encodes them in the log, and package apply stores them with the responses.
package idempotency

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/system/codec"
)

// These errors reject a write with a key. The rejected attempt was not applied.
var (
	ErrKeyReused    = errors.New("idempotency key reused with different arguments")
	ErrKeyLimit     = errors.New("too many recent idempotency keys")
	ErrResponseGone = errors.New("the response for this idempotency key is not stored")
	ErrFailureGone  = fmt.Errorf("the write with this idempotency key has failed: %w", ErrResponseGone)
)

// Key identifies a write that a group applies at most once.
type Key struct {
	// ID is a hash of the user, the command name and the client's key as it was sent. The logs of release 0.4 have only this hash.
	ID [16]byte
	// Canonical is like ID, but hashes the key without its quotes and parameters, so it is the same for all spellings of a key.
	Canonical [16]byte
	// Fingerprint is a hash of the encoded command, so it does not depend on how the client formatted the arguments.
	Fingerprint [16]byte
	// User is the user who sent the key.
	User User
	// KeepFrom is the number of the oldest key that is not evicted. Only leaders up to release 0.13 set it.
	KeepFrom uint64
}

// NewKey returns the key for a write. The hashes are stored, so their computation must not change.
func NewKey(user, commandName, clientKey string, command []byte) Key {
	id, fingerprint := NewID(user, commandName, clientKey), sha256.Sum256(command)
	return Key{ID: id, Canonical: id, Fingerprint: [16]byte(fingerprint[:]), User: UserOf(user)}
}

// NewID returns the hash for Key.ID or Key.Canonical.
func NewID(user, commandName, clientKey string) [16]byte {
	scope := codec.AppendString(codec.AppendString(nil, user), commandName)
	id := sha256.Sum256(append(scope, clientKey...))
	return [16]byte(id[:])
}

type contextKey struct{}

// NewContext returns a context that makes node.Group.Propose attach key to its command.
func NewContext(ctx context.Context, key Key) context.Context {
	return context.WithValue(ctx, contextKey{}, key)
}

// FromContext returns a copy of the key in ctx, or nil.
func FromContext(ctx context.Context) *Key {
	if key, ok := ctx.Value(contextKey{}).(Key); ok {
		return new(key)
	}
	return nil
}
