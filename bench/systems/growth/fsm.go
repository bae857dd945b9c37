package main

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// The first byte of a command is its kind.
const (
	kindVote byte = iota // followed by the name
	kindFill             // followed by the first key and the end, in eight bytes each
)

func encodeVote(name string) []byte { return append([]byte{kindVote}, name...) }

func encodeFill(keys keyRange) []byte {
	command := binary.LittleEndian.AppendUint64([]byte{kindFill}, uint64(keys.First))
	return binary.LittleEndian.AppendUint64(command, uint64(keys.End))
}

// fsm is the README's state machine for hashicorp/raft.
type fsm struct {
	mu    sync.RWMutex // The library calls the methods of raft.FSM serially, but reads are concurrent with them.
	state fsmState
}

// fsmState is the data of an fsm.
type fsmState interface {
	// vote returns the new count of the name.
	vote(name string) int
	inspect(query inspectArgs) inspection
	// snapshot returns a copy that shares no mutable memory with the state.
	snapshot() raft.FSMSnapshot
	// reset replaces the state with an empty one that has space for count names.
	reset(count uint64)
	// decode adds a name, whose element it reads from r.
	decode(name string, r *bufio.Reader) error
}

func newFSM(hasPointers bool) *fsm {
	if hasPointers {
		return &fsm{state: &fsmElection{}}
	}
	return &fsm{state: &fsmTally{}}
}

var _ raft.BatchingFSM = (*fsm)(nil)

func (f *fsm) Apply(entry *raft.Log) any { return f.ApplyBatch([]*raft.Log{entry})[0] }

func (f *fsm) ApplyBatch(entries []*raft.Log) []any {
	f.mu.Lock()
	defer f.mu.Unlock()

	results := make([]any, len(entries))
	for i, entry := range entries {
		if entry.Type == raft.LogCommand {
			results[i] = f.apply(entry.Data[0], entry.Data[1:])
		}
	}
	return results
}

func (f *fsm) apply(kind byte, args []byte) int {
	if kind == kindFill {
		keys := keyRange{int(binary.LittleEndian.Uint64(args)), int(binary.LittleEndian.Uint64(args[8:]))}
		for name := range keys.names() {
			f.state.vote(name)
		}
		return 0
	}

	pauses.observe()
	return f.state.vote(string(args))
}

func (f *fsm) inspect(query inspectArgs) inspection {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.state.inspect(query)
}

// Snapshot must copy the state, because Persist runs concurrently with Apply. A slice needs less memory than a clone of the map,
// and shares the names with it.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) { return f.state.snapshot(), nil }

// Restore reads the format of [fsmSnapshot.Persist].
func (f *fsm) Restore(snapshot io.ReadCloser) error {
	r := bufio.NewReaderSize(snapshot, bufferBytes)
	count, err := binary.ReadUvarint(r)
	if err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.state.reset(count)
	var name []byte
	for range count {
		length, err := binary.ReadUvarint(r)
		if err != nil {
			return err
		}
		name = slices.Grow(name[:0], int(length))[:length]
		if _, err := io.ReadFull(r, name); err != nil {
			return err
		}
		if err := f.state.decode(string(name), r); err != nil {
			return err
		}
	}
	return nil
}

// bufferBytes is the size of reads and writes of a snapshot. The library's own buffers have 4 KiB.
const bufferBytes = 1 << 20

type fsmEntry[E any] struct {
	name string
	elem E
}

type fsmSnapshot[E any] struct {
	entries    []fsmEntry[E]
	appendElem func(record []byte, elem E) []byte
}

// Persist writes the number of entries, and then each entry's name length, name and element. The library adds a checksum, and
// fsyncs the file in Close.
func (s fsmSnapshot[E]) Persist(sink raft.SnapshotSink) error {
	w := bufio.NewWriterSize(sink, bufferBytes)
	record := binary.AppendUvarint(nil, uint64(len(s.entries)))
	_, _ = w.Write(record) // Flush returns the first error.
	for _, entry := range s.entries {
		record = binary.AppendUvarint(record[:0], uint64(len(entry.name)))
		record = append(record, entry.name...)
		record = s.appendElem(record, entry.elem)
		_, _ = w.Write(record)
	}

	if err := w.Flush(); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (fsmSnapshot[E]) Release() {}

// fsmTally is the fsmState with a number for each name.
type fsmTally map[string]int

func (t fsmTally) vote(name string) int {
	t[name]++
	return t[name]
}

func (t fsmTally) inspect(query inspectArgs) inspection {
	return inspectState(query, t[query.Name], maps.All(t))
}

func (t fsmTally) snapshot() raft.FSMSnapshot {
	entries := make([]fsmEntry[int], 0, len(t))
	for name, votes := range t {
		entries = append(entries, fsmEntry[int]{name, votes})
	}
	return fsmSnapshot[int]{entries, appendCount}
}

func (t *fsmTally) reset(count uint64) { *t = make(fsmTally, count) }

func (t fsmTally) decode(name string, r *bufio.Reader) (err error) {
	t[name], err = readCount(r)
	return err
}

func appendCount(record []byte, count int) []byte { return binary.AppendUvarint(record, uint64(count)) }

func readCount(r *bufio.Reader) (int, error) {
	count, err := binary.ReadUvarint(r)
	return int(count), err
}
