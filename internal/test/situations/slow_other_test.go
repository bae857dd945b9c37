//go:build !unix

package situations

// slowRows has none here: a process cannot be paused with a signal.
func slowRows() []row { return nil }
