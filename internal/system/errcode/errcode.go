// Package errcode attaches machine-readable codes to errors. The admin API reports them next to the messages, so that package
// overview can choose its advice without parsing text.
package errcode

import (
	"errors"
	"fmt"
)

// Code identifies the cause of an error. The values are part of the admin API and never change.
type Code string

// These codes are reported by nodes.
const (
	Other              Code = "other"
	StartupBlocked     Code = "startup_blocked" // waiting for a port, an address or the data directory
	WrongPassword      Code = "wrong_password"  // the token or password is not in the users file
	UntrustedCA        Code = "untrusted_ca"    // this and the next three reject a client certificate
	CertExpired        Code = "certificate_expired"
	CertNotYetValid    Code = "certificate_not_yet_valid"
	CAExpired          Code = "ca_expired"
	LogCorrupted       Code = "log_corrupted" // this and the next wait for a peer to supply the data
	SnapshotsLost      Code = "snapshots_lost"
	SegmentsRenamed    Code = "segments_renamed"    // the incomplete log has renamed or compressed segments
	RejectsPeers       Code = "rejects_peers"       // no leader, and peers with changed data directories are rejected
	AheadOfLeader      Code = "ahead_of_leader"     // the node has committed entries that its leader lacks
	IncompatibleBinary Code = "incompatible_binary" // a stored command, snapshot or service version is not supported
	Replaying          Code = "replaying"           // applying the WAL after a restart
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
