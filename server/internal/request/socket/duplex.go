package socket

import (
	"bytes"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/rawio"
)

const (
	chunkBytes    = 64 << 10 // maximum size of one read-ahead
	chunkOverhead = 64       // bookkeeping bytes per chunk
)

// Duplex is a connection that reads ahead while a write is blocked. Some clients send an entire pipeline before reading the first
// reply, and would deadlock with the server once the kernel buffers are full in both directions.
//
// Duplex buffers input rather than replies, because a tiny command may have a huge reply. All connections share one memory budget,
// which each may exceed by one chunk. A connection reads ahead only while it holds less than remains free, so a slow client cannot
// take more than half. Beyond that, its write blocks until the deadline.
//
// One Read and one Write may run concurrently.
type Duplex struct {
	net.Conn
	free     *atomic.Int64 // bytes left in the shared budget
	in       io.Reader     // reads from Conn
	tryWrite func([]byte) int
	sendErr  error // first error from Send

	delay     time.Duration // how long a write may block before read-ahead starts; 0 disables it
	timer     *time.Timer   // runs readAhead; nil while delay is 0
	isWriting atomic.Bool

	mu             sync.Mutex
	readDone       sync.Cond
	chunks         [][]byte // input not yet returned by Read
	held           int64    // bytes charged for chunks
	isReading      bool     // Read or readAhead is blocked on Conn
	isReadingAhead bool
	isReleased     bool
}

// NewDuplex wraps conn. The caller must call Release after the last Read, and close conn.
func NewDuplex(conn net.Conn, free *atomic.Int64) *Duplex {
	d := &Duplex{Conn: conn, free: free, in: rawio.Reader(conn), tryWrite: rawio.TryWriter(conn)}
	d.readDone.L = &d.mu
	return d
}

// ReadAheadAfter enables read-ahead for writes that block longer than delay. Later calls have no effect. It must not be called
// concurrently with Write.
func (d *Duplex) ReadAheadAfter(delay time.Duration) {
	if d.delay == 0 {
		d.delay, d.timer = delay, time.AfterFunc(time.Hour, d.readAhead)
		d.timer.Stop()
	}
}

// NetConn returns the wrapped connection, for [Underlying].
func (d *Duplex) NetConn() net.Conn { return d.Conn }

// CloseWrite shuts down the sending side, if the wrapped connection supports that.
func (d *Duplex) CloseWrite() error { return CloseWrite(d.Conn) }

// Send is like [Write], but first tries a non-blocking write, which usually succeeds and needs no deadline or timer. Errors are
// sticky, because the client would parse further data as the rest of the truncated reply.
func (d *Duplex) Send(b []byte, period time.Duration) error {
	if d.sendErr != nil {
		return d.sendErr
	}
	if b = b[d.tryWrite(b):]; len(b) > 0 {
		d.sendErr = Write(d, b, period)
	}
	return d.sendErr
}

func (d *Duplex) Write(b []byte) (int, error) {
	if d.delay == 0 {
		return d.Conn.Write(b)
	}
	d.isWriting.Store(true)
	d.timer.Reset(d.delay)
	n, err := d.Conn.Write(b)
	d.timer.Stop()
	d.isWriting.Store(false)
	return n, err
}

func (d *Duplex) Read(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.chunks) == 0 && d.isReading { // the last read of readAhead may outlast the write; deadlines apply to it too
		d.readDone.Wait()
	}
	if len(d.chunks) == 0 {
		return d.readConn(b)
	}
	n := copy(b, d.chunks[0])
	freed := n
	if d.chunks[0] = d.chunks[0][n:]; len(d.chunks[0]) == 0 {
		d.chunks[0], d.chunks = nil, d.chunks[1:]
		freed += chunkOverhead
	}
	d.charge(-int64(freed))
	return n, nil
}

// readConn must be called with d.mu held, and releases it during the read.
func (d *Duplex) readConn(b []byte) (int, error) {
	d.isReading = true
	d.mu.Unlock()
	n, err := d.in.Read(b)
	d.mu.Lock()
	d.isReading = false
	d.readDone.Broadcast()
	return n, err
}

// readAhead buffers input until the write completes. It discards read errors, because Read will get the same error or EOF.
func (d *Duplex) readAhead() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isReadingAhead {
		return
	}
	d.isReadingAhead = true
	defer func() { d.isReadingAhead = false }()
	var buffer []byte
	for err := error(nil); err == nil; {
		for d.isReading {
			d.readDone.Wait()
		}
		if !d.isWriting.Load() {
			return
		}
		if d.held >= d.free.Load() {
			d.timer.Reset(d.delay) // retry, because other connections may release memory
			return
		}
		if buffer == nil {
			buffer = make([]byte, chunkBytes)
		}
		var n int
		if n, err = d.readConn(buffer); n == 0 || d.isReleased {
			return
		}
		d.chunks = append(d.chunks, bytes.Clone(buffer[:n]))
		d.charge(int64(n + chunkOverhead)) // charge after the read, which may block indefinitely on an idle client
	}
}

// charge takes memory from the budget, or returns it if size is negative.
func (d *Duplex) charge(size int64) {
	d.held += size
	d.free.Add(-size)
}

// Release returns the memory to the budget.
func (d *Duplex) Release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.charge(-d.held)
	d.chunks, d.isReleased = nil, true
}
