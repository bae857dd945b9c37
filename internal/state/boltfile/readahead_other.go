//go:build !linux

package boltfile

import "go.etcd.io/bbolt"

// ReadAhead has an effect only on Linux.
func ReadAhead(*bbolt.Tx) (stop func()) { return func() {} }
