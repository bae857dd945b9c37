package socket

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/rawio"
)

const (
	pieceBytes    = 64 << 10 // the most that is read ahead at a time
	pieceOverhead = 64       // the memory of a piece, besides its bytes
)

// Duplex is a connection that reads ahead while a write is stuck. Some clients send a whole pipeline before they read the first
// reply. Once the buffers of the kernel are full in both directions, such a client and the server would wait for each other.
//
// Duplex keeps the input and not the replies, because a command of a few bytes may have a reply of a MiB. The memory comes from a
// budget that all connections share, and that each may exceed by one piece. A connection reads ahead only while it holds less than is
// free, so a client that hardly reads cannot take more than half. Otherwise its write stays stuck until the deadline.
//
// One Read and one Write may run at a time.
type Duplex struct {
	net.Conn
	free     *atomic.Int64 // bytes of the budget
	in       io.Reader     // reads from Conn
	tryWrite func([]byte) int
	sendErr  error // of the Send that has failed

	patience  time.Duration // a write that takes longer is stuck; 0 = nothing is read ahead
	stuck     *time.Timer   // runs readAhead; nil while patience is 0
	isWriting atomic.Bool

	mu         sync.Mutex
	readEnded  sync.Cond
	pieces     [][]byte // read ahead, and not returned by Read yet
	held       int64    // their memory
	isReading  bool     // Read or readAhead waits for Conn
	isAhead    bool     // readAhead runs
	isReleased bool
}

// NewDuplex wraps conn. The caller calls Release after the last Read, and closes conn.
func NewDuplex(conn net.Conn, free *atomic.Int64) *Duplex {
	d := &Duplex{Conn: conn, free: free, in: rawio.Reader(conn), tryWrite: rawio.TryWriter(conn)}
	d.readEnded.L = &d.mu
	return d
}

// ReadAheadAfter turns reading ahead on, for writes that take longer than patience. Only the first call counts. It must not run
// during a Write.
func (d *Duplex) ReadAheadAfter(patience time.Duration) {
	if d.patience == 0 {
		d.patience, d.stuck = patience, time.AfterFunc(time.Hour, d.readAhead)
		d.stuck.Stop()
	}
}

// NetConn returns the wrapped connection, for [Underlying].
func (d *Duplex) NetConn() net.Conn { return d.Conn }

// CloseWrite ends the sending side, if the wrapped connection can.
func (d *Duplex) CloseWrite() error {
	if half, ok := d.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// Send is [Write] for this connection. The kernel takes nearly all replies at once, and those need neither a deadline nor a timer.
// After a failure it sends nothing more: the client would take it for the rest of the reply that was cut off.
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
	if d.patience == 0 {
		return d.Conn.Write(b)
	}
	d.isWriting.Store(true)
	d.stuck.Reset(d.patience)
	n, err := d.Conn.Write(b)
	d.stuck.Stop()
	d.isWriting.Store(false)
	return n, err
}

func (d *Duplex) Read(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.pieces) == 0 && d.isReading { // the last read of readAhead may outlast the write; deadlines apply to it too
		d.readEnded.Wait()
	}
	if len(d.pieces) == 0 {
		return d.readConn(b)
	}
	n := copy(b, d.pieces[0])
	freed := n
	if d.pieces[0] = d.pieces[0][n:]; len(d.pieces[0]) == 0 {
		d.pieces[0], d.pieces = nil, d.pieces[1:]
		freed += pieceOverhead
	}
	d.charge(-int64(freed))
	return n, nil
}

// readConn is called with d.mu held, and unlocks it meanwhile.
func (d *Duplex) readConn(b []byte) (int, error) {
	d.isReading = true
	d.mu.Unlock()
	n, err := d.in.Read(b)
	d.mu.Lock()
	d.isReading = false
	d.readEnded.Broadcast()
	return n, err
}

// readAhead collects input until the write has ended. It drops an error, because Read gets that one again, or the end of the input.
func (d *Duplex) readAhead() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isAhead {
		return
	}
	d.isAhead = true
	defer func() { d.isAhead = false }()
	var buffer []byte
	for err := error(nil); err == nil; {
		for d.isReading {
			d.readEnded.Wait()
		}
		if !d.isWriting.Load() {
			return
		}
		if d.held >= d.free.Load() {
			d.stuck.Reset(d.patience) // others may have returned memory by then
			return
		}
		if buffer == nil {
			buffer = make([]byte, pieceBytes)
		}
		var n int
		if n, err = d.readConn(buffer); n == 0 || d.isReleased {
			return
		}
		d.pieces = append(d.pieces, bytes.Clone(buffer[:n]))
		d.charge(int64(n + pieceOverhead)) // only now: the read may outlast the write for as long as the client is idle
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
	d.pieces, d.isReleased = nil, true
}
