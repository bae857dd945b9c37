package client

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/statemachine"
)

// Errors that a request may end with. All but ErrUnknown mean that a write was not applied and
// never will be.
var (
	// ErrUnknown: the write may have been applied, or may yet be. Repeat it only if it can be
	// applied twice.
	ErrUnknown = errors.New("client: outcome unknown")
	// ErrUnavailable: no node accepted the request before the context ended. It can be repeated.
	ErrUnavailable = errors.New("client: cluster unavailable")
	// ErrRefused: the service does not know the command, rejects its form, or panicked on this read. Repeating the
	// request does not help.
	ErrRefused = errors.New("client: refused")
	// ErrTooLarge: the command or the response to a read exceeds the limit of the cluster or of this client.
	ErrTooLarge = errors.New("client: command too large")
	// ErrClosed: the client was closed before the request was sent.
	ErrClosed = errors.New("client: closed")
	// ErrSessionExpired: the cluster does not know the session any more. The write was not applied,
	// unless the error matches ErrUnknown too. Open another session.
	ErrSessionExpired = errors.New("client: session expired")
)

var errSessionClosed = errors.New("closed by this client")

// refusedError is a node's reason for refusing a request. errors.Is finds an error of the service in it, such as one
// that Validate returned.
type refusedError struct{ address, text string }

func (e *refusedError) Error() string { return e.address + ": " + e.text }
func (e *refusedError) Unwrap() error { return statemachine.ParseError(e.text) }

// requestError joins one of the errors above with its details.
type requestError struct {
	kind   error
	detail error
}

func (e *requestError) Error() string   { return fmt.Sprintf("%v: %v", e.kind, e.detail) }
func (e *requestError) Unwrap() []error { return []error{e.kind, e.detail} }
