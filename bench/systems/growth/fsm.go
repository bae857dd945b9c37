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
	votes map[string]int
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
			f.votes[name] = 1
		}
		return 0
	}

	pauses.observe()
	name := string(args)
	f.votes[name]++
	return f.votes[name]
}

func (f *fsm) inspect(query inspectArgs) inspection {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return inspectState(query, f.votes[query.Name], maps.All(f.votes))
}

// Snapshot must copy the state, because Persist runs concurrently with Apply. A slice needs less memory than a clone of the map,
// and shares the names with it.
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	entries := make(fsmSnapshot, 0, len(f.votes))
	for name, votes := range f.votes {
		entries = append(entries, fsmEntry{name, votes})
	}
	return entries, nil
}

// Restore reads the format of [fsmSnapshot.Persist].
func (f *fsm) Restore(snapshot io.ReadCloser) error {
	r := bufio.NewReaderSize(snapshot, bufferBytes)
	count, err := binary.ReadUvarint(r)
	if err != nil {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	f.votes = make(map[string]int, count)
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
		votes, err := binary.ReadUvarint(r)
		if err != nil {
			return err
		}
		f.votes[string(name)] = int(votes)
	}
	return nil
}

// bufferBytes is the size of reads and writes of a snapshot. The library's own buffers have 4 KiB.
const bufferBytes = 1 << 20

type fsmEntry struct {
	name  string
	votes int
}

type fsmSnapshot []fsmEntry

// Persist writes the number of entries, and then each entry's name length, name and votes. The library adds a checksum, and
// fsyncs the file in Close.
func (s fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	w := bufio.NewWriterSize(sink, bufferBytes)
	record := binary.AppendUvarint(nil, uint64(len(s)))
	_, _ = w.Write(record) // Flush returns the first error.
	for _, entry := range s {
		record = binary.AppendUvarint(record[:0], uint64(len(entry.name)))
		record = append(record, entry.name...)
		record = binary.AppendUvarint(record, uint64(entry.votes))
		_, _ = w.Write(record)
	}

	if err := w.Flush(); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (fsmSnapshot) Release() {}
