package sim

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"sync"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// In some runs the state machines keep their state on disk. The state of the last commit survives every
// crash; a real store has its own crash tests.

// savedState is the on-disk state as of the last commit.
type savedState struct {
	machine machine
	records map[string][]byte
	index   uint64 // the applied index
	corrupt bool
}

// isDurable reports whether the state machines keep their state on disk. This uses no random number, so
// a seed has the same faults either way.
func (w *world) isDurable() bool {
	return w.plan.config.durable && w.plan.subject == nil && w.mutant == noMutant
}

// durableMachine stores its state on the host's simulated disk.
type durableMachine struct {
	*machine
	g *group
	// write persists the pending background commit, and is nil if there is none. It is idempotent. A crash before it runs loses the commit.
	write func()
}

var (
	_ contract.Durable      = (*durableMachine)(nil)
	_ drive.BackgroundStore = (*stateStore)(nil)
)

func (m *durableMachine) saved() *savedState { return m.g.p.h.states[m.g.id] }

func (m *durableMachine) clone() machine {
	return machine{cells: maps.Clone(m.cells), history: m.history, applied: m.applied, sum: m.sum}
}

func (m *durableMachine) Open(string) (records []contract.Record, err error) {
	m.finishCommit()
	*m.machine = *newMachine(nil)
	saved := m.saved()
	if saved == nil {
		return nil, nil
	}
	if saved.corrupt {
		return nil, fmt.Errorf("sim: %w", contract.ErrCorrupt)
	}
	*m.machine = (&durableMachine{machine: &saved.machine}).clone()
	for key, value := range saved.records {
		records = append(records, contract.Record{Key: []byte(key), Value: value})
	}
	return records, nil
}

func (m *durableMachine) Commit(changed []contract.Record) error {
	_, err := m.startCommit(changed)
	m.finishCommit()
	return err
}

func (m *durableMachine) finishCommit() (isDurable bool) {
	if m.write == nil {
		return false
	}
	m.write()
	m.write = nil
	return true
}

func (m *durableMachine) startCommit(changed []contract.Record) (write func(), err error) {
	m.finishCommit()
	records := map[string][]byte{}
	if saved := m.saved(); saved != nil {
		records = maps.Clone(saved.records)
	}
	for _, r := range changed {
		if r.Value == nil {
			delete(records, string(r.Key))
		} else {
			records[string(r.Key)] = bytes.Clone(r.Value)
		}
	}
	next := &savedState{machine: m.clone(), records: records, index: m.g.stage.Index()}
	m.write = sync.OnceFunc(func() { m.g.p.h.states[m.g.id] = next })
	return m.write, nil
}

// Restore either keeps the old state on disk until the next commit, or deletes it.
func (m *durableMachine) Restore(r io.Reader) error {
	m.finishCommit()
	if m.g.w.rng.process.IntN(2) == 0 {
		delete(m.g.p.h.states, m.g.id)
	} else if saved := m.saved(); saved != nil {
		m.g.p.h.states[m.g.id] = new(*saved)
	}
	return m.machine.Restore(r)
}

// View reads the last committed state, which is initially empty.
func (m *durableMachine) View() func([]byte) ([]byte, error) {
	saved := m.saved()
	if saved == nil {
		return newMachine(nil).Query
	}
	return saved.machine.Query
}

// Quick returns a random result, to exercise reads of both the applied and the committed state.
// A store with background commits has no View.
func (m *durableMachine) Quick([]byte) bool { return m.write != nil || m.g.w.rng.process.IntN(2) == 0 }

func (m *durableMachine) Close() error { return nil }

// stateStore is the in-memory counterpart of statestore.Store.
type stateStore struct {
	g       *group
	machine *durableMachine
}

func (s *stateStore) Open() (bool, error) {
	found, err := s.g.stage.Open("")
	if found {
		s.g.note("state found", s.g.stage.Index())
		s.g.w.stats.reopened++
		s.g.w.oracle.restored(s.g, s.g.stage.Index())
	}
	return found, err
}

func (s *stateStore) Replace() error {
	s.machine.finishCommit()
	delete(s.g.p.h.states, s.g.id)
	s.g.note("state replaced")
	_, err := s.g.stage.Open("")
	return err
}

func (s *stateStore) Commit() error {
	s.g.note("state committed", s.g.stage.Index())
	return s.g.stage.Commit()
}

// StartCommit declines some commits, like a node that is low on memory.
func (s *stateStore) StartCommit() (write func(), err error) {
	if s.g.stage.Index()%4 == 0 {
		return nil, nil
	}
	s.g.note("state commit started", s.g.stage.Index())
	return s.g.stage.StartCommit(s.machine.startCommit)
}

func (s *stateStore) FinishCommit() (isDurable bool, err error) { return s.machine.finishCommit(), nil }

func (s *stateStore) CommitScale() int    { return 1 }
func (s *stateStore) CommitScaleMax() int { return 1 }

// RunQuery runs a read after a random delay, so later commits may overtake it.
func (g *group) RunQuery(read func()) { g.p.after(g.w.between(0, g.w.plan.config.applyMax), read) }
