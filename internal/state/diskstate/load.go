package diskstate

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/statemachine"
)

// restoreBytes is the size of the changes in each transaction of a restore.
const restoreBytes = 8 << 20

// Open implements statemachine.Durable. It reads the fields outside Maps and the timers, but only openScrubBytes of other Maps.
func (m *Machine) Open(dir string) (records []statemachine.Record, err error) {
	if err := m.reset(dir); err != nil {
		return nil, err
	}
	err = m.run(func(s *store) error {
		var r *root
		err := s.guard(func() (err error) {
			if r, records, err = readCommit(s.tx); r == nil || r.journal == nil {
				return err
			}
			if err = ignoreNoSpace(s.finishJournal(r)); err == nil {
				r, records, err = readCommit(s.tx)
			}
			return err
		})
		if err == nil && r != nil {
			err = m.load(s, r)
		}
		if err == nil {
			err = s.verifyStart()
		}
		if err != nil {
			return err
		}
		m.finishOpen(s, records)
		if r != nil { // an idle replica does not commit, but must warn too
			_, _ = m.encodeFields() // the next commit reports an error
		}
		if m.options.AfterOpen != nil {
			m.options.AfterOpen()
		}
		return nil
	})
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed // without ErrCorrupt, because the node would move a file aside that may be intact
	}
	if err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return records, nil
}

// reset opens the file, and replaces the state with the initial state, whose Maps are still in memory.
func (m *Machine) reset(dir string) (err error) {
	if m.outline, err = m.inner.ResetBacked(); err != nil {
		return err
	}
	s, err := openStore(dir, m.host, m.options.NoSync)
	if err != nil {
		return err
	}
	_ = os.Remove(filepath.Join(dir, copyFile)) // exists only after a crash during a compaction
	s.logger = m.options.Logger
	s.scope.MayEvict = m.options.MayEvict
	m.inner.SetScope(&s.scope)
	s.tables = make([]*table, len(m.outline.Maps))
	m.store.Store(s)
	return nil
}

// load decodes a committed state as a snapshot, so that the same changes of its type are possible. A table is omitted from that
// snapshot if it can be attached to a field instead. Any other table passes through memory, for example if its field is now a Go map.
func (m *Machine) load(s *store, r *root) error {
	fields, attached := map[string]*value.MapField{}, map[string]*table{}
	for _, f := range m.outline.Maps {
		fields[f.Position] = f
	}
	s.recordsSum, s.hasRoot, s.hasJournal = r.recordsSum, true, r.journal != nil
	s.lacksSpace.Store(s.hasJournal) // otherwise Open would have finished it
	for _, ref := range r.tables {
		s.lastID = max(s.lastID, ref.id)
		var t *table
		s.read(func() { t = r.openTable(s, ref) })
		if f := fields[ref.position]; f != nil && fieldOf(f).CanAttach(bind(f, t)) {
			attached[ref.position] = t
		} else {
			s.dropped = append(s.dropped, ref.id)
		}
	}
	var snapshot bytes.Buffer
	if err := s.guard(func() error { return r.write(s.tx, &snapshot, attached) }); err != nil {
		return err
	}
	if err := m.inner.ReadState(value.Skipping(&snapshot, m.options.Dropped)); err != nil {
		return err
	}
	for position, t := range attached {
		fieldOf(fields[position]).Attach(bind(fields[position], t))
	}
	return nil
}

// finishOpen moves the Maps that are still in memory to disk, at the format level of the records. The
// constructor's rows thus get the same encoding on every replica, whenever it starts.
func (m *Machine) finishOpen(s *store, records []statemachine.Record) {
	var level uint64
	for _, r := range records {
		if string(r.Key) == contract.FormatRecord {
			level, _ = binary.Uvarint(r.Value) // package apply validates it
		}
	}

	defer m.inner.SetFormat(m.inner.Format())
	m.inner.SetFormat(int(level))
	m.finishLoad(s)
}

func (m *Machine) finishLoad(s *store) {
	m.assignTables(s)
	s.scope.IsReadOnly = true
	m.inner.Reschedule()
}

// Restore replaces the file with the state in a snapshot. The old file is deleted first, so that a large state does not need twice
// its disk space. The new file has no root until the next Commit.
func (m *Machine) Restore(r io.Reader) error {
	old := m.store.Load()
	if old == nil {
		return errNotOpen
	}
	if err := errors.Join(m.Close(), vfs.OS{}.Remove(filepath.Join(old.dir, boltfile.MapsFile))); err != nil {
		return err
	}
	if err := m.reset(old.dir); err != nil {
		return err
	}
	return m.run(func(s *store) error {
		s.restoredUpTo = map[*table]string{}
		if err := m.inner.ReadState(value.Skipping(spillingReader{r, m, s}, m.options.Dropped)); err != nil {
			return err
		}
		s.restoredUpTo = nil
		if _, err := s.finishCommit(); err != nil {
			return err
		}
		m.finishLoad(s)
		return nil
	})
}

// spillingReader bounds the memory of a restore. Whenever the decoder needs more input, it moves the decoded entries into tables.
type spillingReader struct {
	snapshot io.Reader
	machine  *Machine
	store    *store
}

func (r spillingReader) Read(p []byte) (int, error) {
	r.machine.assignTables(r.store)
	if r.store.changedBytes >= restoreBytes {
		if err := r.store.spill(); err != nil {
			return 0, err
		}
	}
	return r.snapshot.Read(p)
}

// spill writes the restored entries. If space is ample, it does so while the next ones are read.
func (s *store) spill() error {
	wasWriting := s.background != nil
	isDurable, err := s.finishCommit()
	if err != nil {
		return err
	}
	if foundNoSpace := wasWriting && !isDurable; foundNoSpace || s.host.FreeBytes() < ampleBytes {
		return s.commit(nil, nil)
	}
	write := s.startCommit(s.contents(nil, nil, s.edits()))
	go write()
	return nil
}

// extendsRestore records a key that a restore adds, and reports whether it follows all earlier ones, so that it needs no lookup.
func (t *table) extendsRestore(key string) bool {
	upTo := t.store.restoredUpTo
	if upTo == nil || key <= upTo[t] {
		return false
	}
	upTo[t] = key
	return true
}
