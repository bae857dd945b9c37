package socket

import (
	"bytes"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	pieceBytes    = 64 << 10 // the most that is read ahead at a time
	pieceOverhead = 64       // the memory of a piece, besides its bytes
)

// Duplex is a connection that reads ahead while a write is stuck. Some clients send a whole pipeline before they read the first
// reply. Once the buffers of the kernel are full in both directions, such a client and the server would wait for each other.
//
// Duplex keeps the input and not the replies, because a command of a few bytes may have a reply of a MiB. The memory comes from a
// budget that all connections share. When that is used up, the write stays stuck until its deadline.
//
// One Read and one Write may run at a time.
type Duplex struct {
	net.Conn
	budget *semaphore.Weighted

	patience  time.Duration // a write that takes longer is stuck; 0 = nothing is read ahead
	stuck     *time.Timer   // runs readAhead; nil until the first write
	isWriting atomic.Bool

	mu         sync.Mutex
	readEnded  sync.Cond
	pieces     [][]byte // read ahead, and not returned by Read yet
	isReading  bool     // Read or readAhead waits for Conn
	isAhead    bool     // readAhead runs
	isReleased bool
}

// NewDuplex wraps conn. The caller calls Release after the last Read, and closes conn.
func NewDuplex(conn net.Conn, budget *semaphore.Weighted) *Duplex {
	d := &Duplex{Conn: conn, budget: budget}
	d.readEnded.L = &d.mu
	return d
}

// ReadAheadAfter turns reading ahead on, for writes that take longer than patience. It must not run during a Write.
func (d *Duplex) ReadAheadAfter(patience time.Duration) { d.patience = patience }

// NetConn returns the wrapped connection, for [Underlying].
func (d *Duplex) NetConn() net.Conn { return d.Conn }

// CloseWrite ends the sending side, if the wrapped connection can.
func (d *Duplex) CloseWrite() error {
	if half, ok := d.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (d *Duplex) Write(b []byte) (int, error) {
	if d.patience == 0 {
		return d.Conn.Write(b)
	}
	d.isWriting.Store(true)
	if d.stuck == nil {
		d.stuck = time.AfterFunc(d.patience, d.readAhead)
	} else {
		d.stuck.Reset(d.patience)
	}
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
	d.budget.Release(int64(freed))
	return n, nil
}

// readConn is called with d.mu held, and unlocks it meanwhile.
func (d *Duplex) readConn(b []byte) (int, error) {
	d.isReading = true
	d.mu.Unlock()
	n, err := d.Conn.Read(b)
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
	buffer := make([]byte, pieceBytes)
	for err := error(nil); err == nil; {
		for d.isReading {
			d.readEnded.Wait()
		}
		if !d.isWriting.Load() || !d.budget.TryAcquire(pieceBytes+pieceOverhead) {
			return
		}
		var n int
		if n, err = d.readConn(buffer); n == 0 || d.isReleased {
			d.budget.Release(pieceBytes + pieceOverhead)
			return
		}
		d.pieces = append(d.pieces, bytes.Clone(buffer[:n]))
		d.budget.Release(int64(pieceBytes - n))
	}
}

// Release returns the memory to the budget.
func (d *Duplex) Release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, piece := range d.pieces {
		d.budget.Release(int64(len(piece) + pieceOverhead))
	}
	d.pieces, d.isReleased = nil, true
}
