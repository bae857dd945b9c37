//go:build !unix

package situations

// slowRows returns no rows, because this platform cannot pause a process with a signal.
func slowRows() []row { return nil }
