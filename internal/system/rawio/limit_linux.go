//go:build !race

package rawio

// bytesMax bounds the size, and thus the duration, of a raw system call, which the runtime cannot preempt.
const bytesMax = 256 << 10
