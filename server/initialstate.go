package server

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// A machine of [New] with its own snapshots may keep data outside its process, so that its constructor returns the state of the last
// run. Replaying the log would then apply each command twice. Restoring a snapshot prevents that, and until there is one, this file
// takes its place:
//
//	u8 format = 1 │ the output of Snapshot at the first start │ u32 CRC-32 of the preceding bytes, little endian
//
// Unlike a Raft snapshot it has no service version, which statemachine.Oldest would later reject. Only group 1 has such a file:
// a constructor does not know its group, so it cannot find the external data of several.
const (
	initialStateFile   = "initial"
	initialStateFormat = 1
)

// usesInitialState reports whether the service's data directories have the file.
func (s Service) usesInitialState() bool { return s.hasOwnSnapshots && !s.isDurable }

// prepareInitialState saves the state of group 1 in a new data directory, and restores it if the whole log is about to be replayed.
func (s *Server) prepareInitialState(machine statemachine.Machine) error {
	if !s.service.usesInitialState() {
		return nil
	}
	wal, snapshots := private.Of(s.backend.Node).Storage()
	log, dir := wal.Group(backend.FirstGroup), s.backend.Config.Node.Data
	if log.LastIndex() == 0 {
		return saveInitialState(dir, machine)
	}
	if isCompacted := log.Mark().Index > 1; isCompacted {
		return nil
	}
	// The node ignores a snapshot that does not match its log, or is corrupt.
	for _, m := range snapshots.List(backend.FirstGroup) {
		if term, err := log.Term(m.Index); err != nil || term != m.Term {
			continue
		}
		if r, err := snapshots.Load(backend.FirstGroup, m.Index); err == nil {
			return r.Close()
		}
	}
	return restoreInitialState(dir, machine, s.backend.Logger)
}

func saveInitialState(dir string, machine statemachine.Machine) error {
	content := bytes.NewBuffer([]byte{initialStateFormat})
	if err := machine.Snapshot(content); err != nil {
		return fmt.Errorf("server: Snapshot of the initial state: %w", err)
	}
	sum := crc32.ChecksumIEEE(content.Bytes())
	return vfs.ReplaceFile(vfs.OS{}, filepath.Join(dir, initialStateFile), binary.LittleEndian.AppendUint32(content.Bytes(), sum))
}

func restoreInitialState(dir string, machine statemachine.Machine, log *slog.Logger) error {
	path := filepath.Join(dir, initialStateFile)
	content, err := os.ReadFile(path)
	end := len(content) - crc32.Size
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil // an earlier release has created the directory
	case err != nil:
	case end < 1 || binary.LittleEndian.Uint32(content[end:]) != crc32.ChecksumIEEE(content[:end]):
		err = errors.New("checksum mismatch")
	case content[0] != initialStateFormat:
		err = fmt.Errorf("unsupported format %d", content[0])
	default:
		err = restoreIfChanged(machine, content[1:end], log.With("file", path))
	}
	if err != nil {
		return fmt.Errorf("server: restore the initial state from %s: %w; if the machine keeps all its state in memory, "+
			"keep a copy and delete that file", path, err)
	}
	return nil
}

// restoreIfChanged skips Restore if the machine already has the state. A program of an earlier release may never have continued from
// an empty snapshot, after which it might have a nil map.
func restoreIfChanged(machine statemachine.Machine, snapshot []byte, log *slog.Logger) (err error) {
	defer func() {
		if cause := recover(); cause != nil { // the file may have the format of an earlier version of the program
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	var current bytes.Buffer
	if err := machine.Snapshot(&current); err == nil && bytes.Equal(current.Bytes(), snapshot) {
		return nil
	}

	// An empty snapshot may be valid, and Restore must then delete the external data. If it comes from a stub Snapshot method
	// instead, the failed Restore leaves the constructor's state.
	err = machine.Restore(bytes.NewReader(snapshot))
	isEOF := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if len(snapshot) == 0 && isEOF {
		log.Warn("Restore cannot read the empty initial state of the first start; using the constructor's state", "error", err)
		return nil
	}
	if err == nil {
		log.Warn("restored the initial state of the first start, which may override the constructor's state; " +
			"to use the constructor of an in-memory machine instead, keep a copy and delete the file on every member")
	}
	return err
}
