package stored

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

	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/internal/vfs"
)

// FileName is the file of a data directory that has the record: a line of JSON, and a line with its CRC-32 in hexadecimal.
const FileName = "types"

const recordFormat = 1

// Record is what is known of the types in a data directory. It does not change while a node runs.
type Record struct {
	Format  int    `json:"format"`
	Program string `json:"program"` // a digest of the types of the last program
	// Types are those of the last program, with the fields and commands that it lacks and that stored values may still have.
	Types
	// Dropped has the initial values of the fields of the state that earlier programs had and the last one lacks.
	Dropped value.Initial `json:"dropped,omitempty"`
	// Since has the last index of each group when the record was begun. Nothing is known of the programs before that.
	Since map[uint64]uint64 `json:"since,omitempty"`
}

// Admit checks that a program reads what a data directory holds, and records its types. The caller holds the lock of the
// directory, and has started no group. If the program is refused, the record stays as it is.
func Admit(dir string, program *Types, data Data, log *slog.Logger) (*Record, error) {
	path := filepath.Join(dir, FileName)
	before, err := Read(dir)
	switch {
	case err != nil:
		log.Error("cannot read the stored type definitions; skipping the compatibility check and recording the current types", "error", err)
		fallthrough
	case before == nil:
		before = &Record{Types: *program, Since: data.lastIndexes()}
	case before.Program == program.digest():
		return before, nil
	}
	c := newCheck(before, program)
	if err := c.run(context.Background(), data); err != nil {
		return nil, err
	}
	if refusals := c.findings(certain); len(refusals) > 0 {
		return nil, fmt.Errorf("this program is incompatible with the data in %s, which was not modified: %s. Run the version that wrote "+
			"the data. %s. If you are sure that this program reads the data correctly, remove %s",
			dir, strings.Join(refusals, "; "), c.advice(), path)
	}
	for _, text := range c.findings(doubtful) {
		log.Warn("this binary and the previous binary decode older data differently; cannot determine which of them wrote the data",
			"difference", text)
	}
	next := c.nextRecord()
	if err := next.write(path); err != nil {
		if c.hasChanges() { // the old record would misdescribe what this program stores
			err = errors.Join(err, os.Remove(path))
		}
		log.Warn("failed to record the type definitions; will retry at the next start", "error", err)
	}
	return next, nil
}

// DroppedBy returns Dropped, together with the fields that a program is the first to lack. r may be nil.
func (r *Record) DroppedBy(program *Types) value.Initial {
	if r == nil {
		return nil
	}
	dropped := value.Initial{}
	maps.Copy(dropped, r.Dropped)
	for position, digest := range r.Initial {
		if program.Initial[position] == "" {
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
	if !bytes.Equal(content, withChecksum(line)) {
		return nil, fmt.Errorf("%s is corrupted: checksum mismatch", path)
	}
	if json.Unmarshal(line, r) != nil || r.Format != recordFormat || r.validate() != nil {
		return nil, fmt.Errorf("%s is not in format %d: it was written by another version", path, recordFormat)
	}
	return r, nil
}

func withChecksum(line []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", line, crc32.ChecksumIEEE(line))
}

func (r *Record) write(path string) error {
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return vfs.ReplaceFile(vfs.OS{}, path, withChecksum(line))
}
