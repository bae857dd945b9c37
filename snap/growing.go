package snap

import (
	"io"
	"os"
	"sync"
	"sync/atomic"
)

// growingFile lets one goroutine read a file while another one writes it. The writer must close lengths.
type growingFile struct {
	*os.File
	// lengths has a capacity of 1, and holds the latest argument of advance.
	lengths chan int64
	// readable is the last length that the reader has received.
	readable int64
	// isCanceled makes further reads fail.
	isCanceled atomic.Bool
}

// advance makes the first length bytes readable. It does not block.
func (f *growingFile) advance(length int64) {
	select {
	case <-f.lengths:
	default:
	}
	f.lengths <- length
}

// ReadAt waits until the requested bytes are readable.
func (f *growingFile) ReadAt(p []byte, offset int64) (int, error) {
	if f.isCanceled.Load() {
		return 0, os.ErrClosed
	}
	for f.readable < offset+int64(len(p)) {
		var isOpen bool
		if f.readable, isOpen = <-f.lengths; !isOpen {
			return 0, io.ErrUnexpectedEOF
		}
	}
	return f.File.ReadAt(p, offset)
}

// startHash runs hashFile in the background, and returns a function that waits for the result. It may be called repeatedly.
func (f *growingFile) startHash(size int64) (wait func() ([32]byte, error)) {
	wait = sync.OnceValues(func() ([32]byte, error) { return hashFile(f, size) })
	go wait()
	return wait
}
