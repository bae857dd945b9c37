//go:build race

package rawio

// bytesMax disables raw system calls, because the race detector would not see that a write happens before the matching read.
const bytesMax = 0
