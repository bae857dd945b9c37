package wal

import "errors"

// SaveSpace(true) limits the log to one preallocated spare segment; other spares are removed in the background.
// SaveSpace(false) removes the limit.
func (l *privateLog) SaveSpace(on bool) {
	w := l.worker
	w.mu.Lock()
	changed := w.mu.saveSpace != on
	w.mu.saveSpace = on
	w.mu.Unlock()
	if changed && on {
		w.requestSegment()
	}
}

// preparedLimitLocked returns n, or 1 while the log saves space.
func (w *worker) preparedLimitLocked(n int) int {
	if w.mu.saveSpace {
		return 1
	}
	return n
}

// removeSpares removes the prepared segments that the log may not keep, the newest first. Their ids were never activated, so
// they are given out again, as they would be after a restart.
func (w *worker) removeSpares() {
	for {
		w.mu.Lock()
		last := len(w.mu.prepared) - 1
		if !w.mu.saveSpace || last < 1 {
			w.mu.Unlock()
			return
		}
		s := w.mu.prepared[last]
		w.mu.prepared = w.mu.prepared[:last]
		w.mu.Unlock()
		if err := errors.Join(s.release(), removeFile(w.log.o.FS, w.log.o.Dir, segmentName(s.id))); err != nil {
			w.log.o.Logger.Warn("failed to remove WAL segment", "segment", s.id, "error", err)
			return
		}
		w.mu.Lock()
		w.mu.nextID = s.id
		w.mu.Unlock()
	}
}
