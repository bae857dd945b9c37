//go:build !unix

package node

import "time"

// processorTime is not known here, so the process never counts as busy.
func processorTime() time.Duration { return 0 }
