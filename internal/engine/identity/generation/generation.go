// Package generation tells a restored or recovered cluster from the cluster that it came from.
//
// A cluster that is restored from a backup, or that continues without its majority, has its own history from then on.
// Nodes of the previous generation must not talk to it: they may have their own leader, and may have acknowledged
// entries and cast votes that the new cluster does not know. So each recovery creates a new generation. The generation
// is stored in the data directory and is part of the identity in a node's handshakes, where any other identity is
// refused. A directory that no recovery has touched stores no generation, and is of generation zero.
package generation

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
)

// ID names a generation, "" is zero. It is the time in UTC at which it was drawn, and a random number: later
// generations compare greater, as strings, and two that were drawn at the same time differ.
type ID string

const (
	timeFormat  = "20060102150405"
	randomBytes = 8

	// FileName is the file of a data directory that has its generation.
	FileName = "generation"
	nextName = "generation.next" // see Prepare
	// separator cannot occur in a valid cluster id.
	separator = "~"
)

var pattern = regexp.MustCompile(`^[0-9]{14}-[0-9a-f]{16}$`)

// New draws a generation that compares greater than before, even if before was drawn on a machine whose clock was
// ahead.
func New(before ID) ID {
	var random [randomBytes]byte
	_, _ = rand.Read(random[:]) // which never fails
	return after(before, time.Now(), random)
}

// Of derives a generation from a time and some content, so that machines which restore the same backup get the same
// generation without talking to each other. The result compares greater than before, even if at is earlier.
func Of(before ID, at time.Time, content []byte) ID {
	sum := sha256.Sum256(content)
	return after(before, at, [randomBytes]byte(sum[:randomBytes]))
}

func after(before ID, at time.Time, random [randomBytes]byte) ID {
	at = at.UTC()
	if last := before.Time(); !at.Truncate(time.Second).After(last) {
		at = last.Add(time.Second)
	}
	return ID(at.Format(timeFormat) + "-" + hex.EncodeToString(random[:]))
}

// Time is when the generation was drawn, by the clock of that machine; the zero time for generation zero.
func (g ID) Time() time.Time {
	text, _, _ := strings.Cut(string(g), "-")
	at, err := time.Parse(timeFormat, text)
	if err != nil {
		return time.Time{}
	}
	return at
}

// Parse returns the generation that String shows.
func Parse(text string) (ID, error) {
	switch {
	case text == "" || text == "0":
		return "", nil
	case pattern.MatchString(text):
		return ID(text), nil
	}
	return "", errors.New("want a generation, such as 20261222081500-0123456789abcdef")
}

// String is for people.
func (g ID) String() string {
	if g == "" {
		return "0"
	}
	return string(g)
}

// Identity is what a node of a cluster and generation says in its handshakes. In generation zero it is the name of the
// cluster alone.
func (g ID) Identity(cluster string) string {
	if g == "" {
		return cluster
	}
	return cluster + separator + string(g)
}

// Split is the inverse of Identity.
func Split(identity string) (cluster string, g ID) {
	i := strings.LastIndex(identity, separator)
	if i < 0 || !pattern.MatchString(identity[i+1:]) {
		return identity, ""
	}
	return identity[:i], ID(identity[i+1:])
}

// ErrUnfinished is what Read returns between Prepare and Commit. No node may start on the directory: its data is partly
// that of the next generation.
var ErrUnfinished = errors.New("generation: the recovery of this data directory was interrupted: run the recovery again")

// ErrRestoring is what Read returns for a directory that package restore is writing, or was when it was interrupted. No
// node may start on it, nor make anything in it: that would obstruct a repeated restore.
var ErrRestoring = errors.New("generation: the restore of this data directory is incomplete: if it was interrupted, " +
	"rerun the same connect restore command, or connect empty; after backup.Restore, call it again with an intact backup")

// checkRestored fails if a restore of dir is incomplete, or if an I/O error leaves that open.
func checkRestored(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, datadir.Restoring)); err != nil {
		return vfs.IgnoreMissing(err)
	}

	_, stagedErr := os.Stat(filepath.Join(dir, datadir.Restoring, datadir.WAL))
	entries, logErr := os.ReadDir(datadir.WALPath(dir))
	if err := cmp.Or(vfs.IgnoreMissing(stagedErr), vfs.IgnoreMissing(logErr)); err != nil {
		return err
	}

	isEmptyVolume := len(entries) == 1 && entries[0].Name() == "lost+found"
	if stagedErr == nil || len(entries) == 0 || isEmptyVolume {
		return fmt.Errorf("%w (%s)", ErrRestoring, dir)
	}
	return nil
}

// Read returns the generation of a data directory: zero if it has none, or does not exist.
func Read(dir string) (ID, error) {
	if err := checkRestored(dir); err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(dir, nextName)); !errors.Is(err, fs.ErrNotExist) {
		return "", cmp.Or(err, fmt.Errorf("%w (%s)", ErrUnfinished, dir))
	}
	return read(vfs.OS{}, dir)
}

// Prepare marks a directory as about to enter generation g. Until Commit, Read returns ErrUnfinished.
func Prepare(dir string, g ID) error {
	files, path := vfs.OS{}, filepath.Join(dir, nextName)
	err := vfs.WriteFile(files, path, []byte(encode(g)))
	if err == nil {
		err = files.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("generation: prepare %s: %w", dir, err)
	}
	return nil
}

// Commit gives a directory the generation that it was prepared for, in one step.
func Commit(dir string) error {
	files := vfs.OS{}
	err := files.Rename(filepath.Join(dir, nextName), filepath.Join(dir, FileName))
	if err == nil {
		err = files.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("generation: commit %s: %w", dir, err)
	}
	return nil
}

// Before returns the generation that a directory has, or had before Prepare.
func Before(dir string) (ID, error) { return read(vfs.OS{}, dir) }

// Write gives a data directory a generation, and makes the directory if it is missing. When it returns nil the
// generation is on disk; after a crash the directory has either the new generation or the old one. No node may run on
// the directory.
func Write(dir string, g ID) error { return write(vfs.OS{}, dir, g) }

// The file has the generation, a space, the CRC-32C of the generation in 8 hexadecimal digits, and a newline.

func read(files vfs.FS, dir string) (ID, error) {
	path := filepath.Join(dir, FileName)
	f, err := files.OpenFile(path, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("generation: %w", err)
	}
	size, err := f.Size()
	content := make([]byte, min(size, 1024))
	if err == nil && len(content) > 0 {
		_, err = f.ReadAt(content, 0)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("generation: read %s: %w", path, err)
	}
	text, _, _ := strings.Cut(string(content), " ")
	if g := ID(text); pattern.MatchString(text) && encode(g) == string(content) {
		return g, nil
	}
	return "", fmt.Errorf("generation: %s is corrupt: it contains %q; copy it from another member of the cluster", path, content)
}

func write(files vfs.FS, dir string, g ID) error {
	if !pattern.MatchString(string(g)) {
		return fmt.Errorf("generation: invalid value %q", string(g))
	}
	err := files.MkdirAll(dir)
	if err == nil {
		err = vfs.ReplaceFile(files, filepath.Join(dir, FileName), []byte(encode(g)))
	}
	if err != nil {
		return fmt.Errorf("generation: write to %s: %w", dir, err)
	}
	return nil
}

func encode(g ID) string {
	return fmt.Sprintf("%s %08x\n", string(g), crc32.Checksum([]byte(g), crc32.MakeTable(crc32.Castagnoli)))
}
