//go:build !linux && !darwin

package vfs

// OutOfInodes returns false: inodes are counted only on Linux and macOS.
func OutOfInodes(string) bool { return false }
