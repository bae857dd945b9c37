//go:build !unix || openbsd

package boltfile

import "math"

// addressLimit reports no limit: this system has none for address space.
func addressLimit() uint64 { return math.MaxUint64 }
