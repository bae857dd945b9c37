package statemachine

import (
	"testing"
	"time"
)

// SetBlockReadTime sets the time limit for the reads of a transaction, until the test ends.
func SetBlockReadTime(t *testing.T, d time.Duration) {
	t.Helper()
	before := blockReadTime
	blockReadTime = d
	t.Cleanup(func() { blockReadTime = before })
}
