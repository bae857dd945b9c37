package typecheck

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// FileName names the file in a data directory that stores the record: a line of JSON, and a line with its CRC-32 in hexadecimal.
const FileName = "types"

const recordFormat = 1

// Record describes the types stored in a data directory. It does not change while a node runs.
type Record struct {
	Format  int    `json:"format"`
	Program string `json:"program"` // digest of the last binary's types; see also obeysJSON
	// Types holds the last binary's types, plus removed fields and commands that may still occur in stored values.
	Types
	// Dropped holds the initial values of state fields that existed in earlier binaries but not in the last one.
	Dropped value.Initial `json:"dropped,omitempty"`
	// Since holds each group's last index when the record was created. The types of older data are unknown.
	Since map[uint64]uint64 `json:"since,omitempty"`
}

// obeysJSON ends Record.Program in the records of release 0.14 and later. Without it, 0.14 may reject
// the data after a downgrade.
const obeysJSON = "+json"

// Admit checks that a binary can read the data in dir, and records its types. The caller must hold the directory lock and must
// not have started any group. If the binary is rejected, the record is unchanged.
func Admit(dir string, binary *Types, data Data, log *slog.Logger) (*Record, error) {
	path, backupPath := filepath.Join(dir, FileName), filepath.Join(dir, datadir.BackupTypes)
	before, source, err := readPrevious(dir)
	switch {
	case vfs.IsIOError(err):
		return nil, fmt.Errorf("read the stored type definitions: %w", err)
	case err != nil:
		log.Error("cannot read the stored type definitions; skipping the compatibility check and recording the current types", "error", err)
		fallthrough
	case before == nil:
		before = &Record{Types: *binary, Since: data.lastIndexes()}
	case source == path && before.Program == binary.Digest()+obeysJSON:
		return before, nil
	case data.Override.IsSet:
		before.RemoveJSONNames()
	}

	c := newCheck(before, binary)
	if source == backupPath {
		// These are the types of the full backup. A later program may have changed the arguments of
		// an unused command, and then written the log of a continuous backup.
		clear(c.writes)
	}
	if err := c.checkInitialRules(context.Background(), data); err != nil {
		return nil, fmt.Errorf("this program is incompatible with the data in %s, which was not modified: %w", dir, err)
	}
	if err := c.run(context.Background(), data); err != nil {
		return nil, err
	}
	if problems := c.findings(certain); len(problems) > 0 {
		return nil, fmt.Errorf("this program is incompatible with the data in %s, which was not modified: %s. Run the version that wrote "+
			"the data. %s. If you are sure that this program reads the data correctly, remove %s; to confirm only renamed fields, "+
			"set %s", dir, strings.Join(problems, "; "), c.advice(), source, data.Override.Setting)
	}
	if vfs.IsIOError(c.readErr) { // with a new record, no later start would check the unread data
		return nil, fmt.Errorf("check this program's types against the stored data: %w", c.readErr)
	}
	for _, text := range c.findings(doubtful) {
		log.Warn("this binary and the previous binary decode older data differently; cannot determine which of them wrote the data",
			"difference", text)
	}

	if !strings.HasSuffix(before.Program, obeysJSON) { // release 0.13 may have changed the rows since
		_ = os.RemoveAll(filepath.Join(dir, datadir.MatchingIndexes))
	}
	next := c.nextRecord()
	if err := next.write(path); err != nil {
		if c.hasChanges() { // the old record would not match the data that this binary writes
			err = errors.Join(err, os.Remove(source))
		}
		log.Warn("failed to record the type definitions; will retry at the next start", "error", err)
	} else {
		_ = os.Remove(backupPath) // if it remained, it would take the place of a removed record
	}
	return next, nil
}

// readPrevious returns the record of a data directory, or else that of the backup from which it was
// restored, and the file's path. The record is nil if there is neither.
func readPrevious(dir string) (r *Record, path string, err error) {
	if r, err = Read(dir); r != nil || err != nil {
		return r, filepath.Join(dir, FileName), err
	}

	path = filepath.Join(dir, datadir.BackupTypes)
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, path, vfs.IgnoreMissing(err)
	}
	r = new(Record)
	return r, path, errors.Join(json.Unmarshal(content, r), r.validate())
}

// DroppedBy returns Dropped plus the fields that binary removes. r may be nil.
func (r *Record) DroppedBy(binary *Types) value.Initial {
	if r == nil {
		return nil
	}
	dropped := value.Initial{}
	maps.Copy(dropped, r.Dropped)
	for position, digest := range r.Initial {
		if binary.Initial[position] == "" {
			dropped[position] = digest
		}
	}
	return dropped
}

// Read returns the record of a data directory, nil if it has none.
func Read(dir string) (*Record, error) {
	path := filepath.Join(dir, FileName)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	r := new(Record)
	line, _, _ := bytes.Cut(content, []byte("\n"))
	if !bytes.Equal(content, WithChecksum(line)) {
		return nil, fmt.Errorf("%s is corrupted: checksum mismatch", path)
	}
	if json.Unmarshal(line, r) != nil || r.Format != recordFormat || r.validate() != nil {
		return nil, fmt.Errorf("%s is not in format %d: it was written by another version", path, recordFormat)
	}
	return r, nil
}

// WithChecksum returns the content of a file that stores line, followed by a line with its CRC-32.
func WithChecksum(line []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", line, crc32.ChecksumIEEE(line))
}

func (r *Record) write(path string) error {
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(vfs.OS{}, path, WithChecksum(line))
}
