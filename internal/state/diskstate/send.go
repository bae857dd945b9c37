package diskstate

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/statemachine"
)

// A file is sent from one read transaction. While that is open, the file grows with every commit, and bbolt cannot extend its mapping.
// So a transfer during many writes copies its unsent part to a temporary file, which ends the transaction at the speed of the disk. A
// transfer that still endangers the node is aborted.
const (
	// The temporary file is used once the file has grown by 1/spoolShare of its size plus spoolBytesMin.
	spoolShare    = 16
	spoolBytesMin = 4 << 20
	// sendCheckInterval is how often a transfer is checked, and remapTimeout is how long it may block a commit.
	sendCheckInterval = 100 * time.Millisecond
	remapTimeout      = time.Second
	// transferBufferBytes is the size of the reads and writes of a transfer.
	transferBufferBytes = 256 << 10
	// transferReserveBytes is the free space that a transfer leaves to the log and the state.
	transferReserveBytes = 64 << 20
)

var errTransferSpace = errors.New("not enough disk space to transfer the state file")

// SendableBytes returns the recent size of the file, or 0 if it has no digests with which a receiver could verify it. It does no I/O,
// and may be called from any goroutine.
func (m *Machine) SendableBytes() int64 {
	if s := m.store.Load(); s != nil && s.integrity.isStored.Load() {
		return s.fileBytes.Load()
	}
	return 0
}

// SendFile calls send with the records and the file of the last commit, for [Machine.ReceiveFile]. It may be called from any goroutine.
func (m *Machine) SendFile(ctx context.Context, send func(records []statemachine.Record, size int64, file io.Reader) error) error {
	out := new(spoolingWriter)
	defer out.close(ctx.Done()) // after the unlock, so that it delays no compaction

	m.installing.RLock()
	defer m.installing.RUnlock()
	s := m.store.Load()
	if s == nil {
		return errNotOpen
	}
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(context.Cause(ctx)) })
	out.ctx, out.dir, out.direct = ctx, s.dir, w

	var running sync.WaitGroup
	var sendErr error
	err := s.inspect(func(v *view) error {
		_, records, err := readCommit(v.tx)
		if err != nil {
			return err
		}
		size, free := v.tx.Size(), s.host.FreeBytes()
		if free < 2*size+transferReserveBytes {
			return errTransferSpace
		}
		running.Go(func() {
			sendErr = send(records, size, r)
			abort(sendErr)
		})
		done := make(chan struct{})
		defer close(done)
		running.Go(func() { s.monitorSend(out, size, max(free/4, transferReserveBytes), done, abort) })
		buffered := bufio.NewWriterSize(out, transferBufferBytes)
		_, err = v.tx.WriteTo(buffered)
		return cmp.Or(err, buffered.Flush())
	})
	if err == nil {
		err = out.drain()
	}
	w.CloseWithError(err)
	running.Wait()
	return cmp.Or(sendErr, err)
}

// monitorSend limits the cost of the transaction of a transfer of size bytes, until done is closed.
func (s *store) monitorSend(out *spoolingWriter, size, freeMin int64, done <-chan struct{}, abort func(error)) {
	for {
		select {
		case <-done:
			return
		case <-s.closing:
			abort(errNotOpen)
			return
		case <-time.After(sendCheckInterval):
		}
		// No transaction can begin while a commit waits to extend the mapping.
		blocked := time.AfterFunc(remapTimeout, func() { abort(errors.New("the transfer of the state file is blocking a commit")) })
		err := s.inspect(func(*view) error { return nil }) // also updates fileBytes
		blocked.Stop()
		switch growth := s.fileBytes.Load() - size; {
		case err != nil:
			abort(err)
		case s.host.FreeBytes() < freeMin, growth > max(size, ampleBytes):
			abort(errTransferSpace)
		case growth > size/spoolShare+spoolBytesMin:
			out.mustSpool.Store(true)
		}
	}
}

// spoolingWriter writes to direct until mustSpool is set, and then to a temporary file in dir.
type spoolingWriter struct {
	ctx       context.Context
	dir       string
	direct    io.Writer
	mustSpool atomic.Bool
	spool     *os.File
}

func (w *spoolingWriter) Write(p []byte) (n int, err error) {
	if err := context.Cause(w.ctx); err != nil {
		return 0, err
	}
	if !w.mustSpool.Load() {
		return w.direct.Write(p)
	}
	if w.spool == nil {
		if w.spool, err = os.CreateTemp(w.dir, "spool"); err != nil {
			return 0, err
		}
		_ = os.Remove(w.spool.Name()) // so that a crash frees the space; on Windows, close removes it
	}
	if err := vfs.WriteBack(w.spool); err != nil { // the kernel would otherwise write the entire file at once, ahead of the WAL
		return 0, err
	}
	return w.spool.Write(p)
}

// drain writes the temporary file to direct.
func (w *spoolingWriter) drain() error {
	if w.spool == nil {
		return nil
	}
	_, err := io.CopyBuffer(w.direct, io.NewSectionReader(w.spool, 0, math.MaxInt64), make([]byte, transferBufferBytes))
	return err
}

// close frees the temporary file, at once if stop is closed.
func (w *spoolingWriter) close(stop <-chan struct{}) {
	if w.spool != nil {
		vfs.FreeInSteps(w.spool, stop) // no one reads this file after a crash
		_ = os.Remove(w.spool.Name())
	}
}
