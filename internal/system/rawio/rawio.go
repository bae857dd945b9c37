// Package rawio reads and writes TCP sockets without notifying the Go scheduler.
//
// Package net treats every system call as one that may block. The call wakes the runtime's monitor thread, which then polls
// every 20 µs and hands the caller's processor to another thread. A non-blocking socket needs neither.
//
// The package has an effect only on Linux, and only for connections without TLS or another wrapper.
package rawio

func writeNothing([]byte) int { return 0 }
