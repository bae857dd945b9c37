package errcode

import "errors"

// Packages client and node export these errors as ErrUnknown. They are defined here, because package statemachine also reports an
// unknown outcome, and cannot import either.
var (
	ErrClientUnknown = errors.New("client: outcome unknown")
	ErrNodeUnknown   = errors.New("node: outcome unknown")
)
