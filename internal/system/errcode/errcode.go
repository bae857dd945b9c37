// Package errcode attaches machine-readable codes to errors. The admin API reports them next to the messages, so that package
// overview can choose its advice without parsing text.
package errcode

import (
	"errors"
	"fmt"
	"strings"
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

// These codes are never sent. The client detects TLS mismatches itself, and current nodes report the others through admin.Stop.
const (
	TLSDisabled Code = "tls_disabled"
	TLSRequired Code = "tls_required"
	GroupFailed Code = "group_failed"
	Panic       Code = "panic"
)

// legacyTexts holds the substring that identifies each code in the messages of older releases, which report no codes. Current
// messages must keep these substrings, because the CLIs of those releases match them.
var legacyTexts = map[Code]string{
	StartupBlocked:     "cannot start yet: ",
	WrongPassword:      "WRONGPASS",
	UntrustedCA:        "not signed by a CA that is trusted here",
	LogCorrupted:       "the log is damaged, asking",
	SnapshotsLost:      "its snapshots are lost, asking",
	SegmentsRenamed:    "files that look like segments",
	RejectsPeers:       "this node refuses others",
	AheadOfLeader:      "replica: the leader lacks entries",
	IncompatibleBinary: "statemachine: this program ",
	GroupFailed:        "group failed: ",
	Panic:              "panic in the state machine",
}

// Matches reports whether a reported error has code c. The message is consulted only if no code was reported.
func (c Code) Matches(reported Code, message string) bool {
	if reported != "" {
		return reported == c
	}
	text, ok := legacyTexts[c]
	return ok && strings.Contains(message, text)
}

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
