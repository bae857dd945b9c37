//go:build !unix

package vfs

// KeepOwner does nothing: here a file inherits the permissions of its directory.
func KeepOwner(string, ...string) error { return nil }
