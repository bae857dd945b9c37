//go:build !linux

package harness

func awaitStopped(int) error { return nil }
