// Package errcode attaches machine-readable codes to errors. The admin API reports them next to the messages, so that package
// overview can choose its advice without parsing text.
package errcode

import (
	"errors"
	"fmt"
)

// Code identifies the cause of an error. The values are part of the admin API and never change.
type Code string

// These codes are reported by nodes, and described in docs/admin-api.md.
const (
	Other              Code = "other"
	StartupBlocked     Code = "startup_blocked"
	WrongPassword      Code = "wrong_password"
	UntrustedCA        Code = "untrusted_ca"
	CertExpired        Code = "certificate_expired"
	CertNotYetValid    Code = "certificate_not_yet_valid"
	CAExpired          Code = "ca_expired"
	LogCorrupted       Code = "log_corrupted"
	SnapshotsLost      Code = "snapshots_lost"
	SegmentsRenamed    Code = "segments_renamed"
	RejectsPeers       Code = "rejects_peers"
	AheadOfLeader      Code = "ahead_of_leader"
	IncompatibleBinary Code = "incompatible_binary"
	Replaying          Code = "replaying"
)

// These codes are never sent. The client detects TLS mismatches itself.
const (
	TLSDisabled Code = "tls_disabled"
	TLSRequired Code = "tls_required"
)

// UntrustedCAText is the message of an error with the code UntrustedCA. It must not change, because
// the peer handshake transmits the reason for rejecting a certificate only as text.
const UntrustedCAText = "the certificate is not signed by a CA that is trusted here"

// Errorf is like [fmt.Errorf], and attaches c to the error without changing its message.
func (c Code) Errorf(format string, args ...any) error {
	return &codedError{fmt.Errorf(format, args...), c}
}

// Of returns the outermost code attached to err, or Other if there is none. An error type can supply its code through an
// ErrorCode method.
func Of(err error) Code {
	if e, ok := errors.AsType[coded](err); ok {
		return e.ErrorCode()
	}
	return Other
}

type coded interface {
	error
	ErrorCode() Code
}

type codedError struct {
	error
	code Code
}

func (e *codedError) ErrorCode() Code { return e.code }
func (e *codedError) Unwrap() error   { return e.error }
