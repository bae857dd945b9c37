//go:build !linux && !darwin

package vfs

// SpaceOf returns false: the space is measured only on Linux and macOS.
func SpaceOf(string) (Space, bool) { return Space{}, false }

// OutOfInodes returns false: inodes are counted only on Linux and macOS.
func OutOfInodes(string) bool { return false }
