package accidents

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// damageKind is what a disk has lost while its machine was down.
type damageKind string

const (
	newestCut        damageKind = "newest segment cut short"
	newestZeroed     damageKind = "end of the newest segment zeroed"
	newestFlipped    damageKind = "bit flipped in the newest segment"
	newestLost       damageKind = "newest segment lost"
	oldFlipped       damageKind = "bit flipped in an old segment"
	oldLost          damageKind = "old segment lost"
	superblockLost   damageKind = "newer superblock lost"
	superblocksLost  damageKind = "both superblocks lost"
	endLost          damageKind = "superblocks and newest segment lost"
	snapshotsLost    damageKind = "snapshots lost"
	snapshotsFlipped damageKind = "bit flipped in each snapshot"
	logLost          damageKind = "log lost"
	directoryLost    damageKind = "directory lost"
)

var damages = []damageKind{newestCut, newestZeroed, newestFlipped, newestLost, oldFlipped, oldLost,
	superblockLost, superblocksLost, endLost, snapshotsLost, snapshotsFlipped, logLost, directoryLost,
	directoryLost}

// damager damages the data directory of a stopped node.
type damager struct {
	command string // the binary of cmd/connect, which says where the log ends
	data    string
	where   float64
}

// segment holds the fields that are used of a segment in `connect wal stat --json`.
type segment struct {
	File string `json:"file"`
	Use  string `json:"use"`
	End  int64  `json:"end"`
}

// logReport holds the fields that are used of the whole output.
type logReport struct {
	Segments []segment `json:"segments"`
	Floor    *struct {
		File   string `json:"file"`
		Offset int64  `json:"offset"`
	} `json:"floor"` // how far the superblock knows the log to be durable
}

// confirmed is how far the log must continue after an offset in the newest segment for the later writes
// to prove that the offset was synced. Damage closer to the end cannot be told from a write that the
// crash has torn.
const confirmed = 8 << 10

// inflict does the damage and returns what it has hit. It returns errNothing if there is nothing of that
// kind to damage.
func (s *damager) inflict(kind damageKind) (string, error) {
	wal := func(name string) string { return filepath.Join(s.data, "wal", name) }
	switch kind {
	case directoryLost:
		return "", os.RemoveAll(s.data)
	case logLost:
		return "", os.RemoveAll(filepath.Join(s.data, "wal"))
	case snapshotsLost, snapshotsFlipped:
		return s.snapshots(kind)
	case superblocksLost:
		return "", errors.Join(os.RemoveAll(wal("superblock.a")), os.RemoveAll(wal("superblock.b")))
	case superblockLost:
		return s.newerSuperblock()
	}
	if _, err := os.Stat(wal("")); err != nil {
		return "", errNothing // lost before
	}
	log, err := s.inspect()
	if err != nil {
		return "", err
	}
	newest, old, err := log.split()
	if err != nil {
		return "", err
	}
	if kind == oldFlipped || kind == oldLost {
		if len(old) == 0 {
			return "", errNothing
		}
		newest = old[int(s.where*float64(len(old)))]
	}
	path := wal(newest.File)
	switch kind {
	case oldLost:
		return newest.File, os.Remove(path)
	case endLost:
		return newest.File, errors.Join(os.Remove(path), os.RemoveAll(wal("superblock.a")),
			os.RemoveAll(wal("superblock.b")))
	case newestLost:
		if log.Floor == nil || log.Floor.File != newest.File {
			return "", errNothing // nothing on this disk says yet that the segment was in use
		}
		return newest.File, os.Remove(path)
	case oldFlipped:
		return s.flip(path, newest.End)
	case newestFlipped:
		return s.flip(path, newest.End-confirmed)
	}
	end := newest.End - int64((1+s.where)*confirmed)
	if kind == newestCut {
		end = max(512, end) / 512 * 512
		return fmt.Sprintf("%s at %d of %d", newest.File, end, newest.End), os.Truncate(path, end)
	}
	if log.Floor == nil || log.Floor.File != newest.File {
		return "", errNothing
	}
	return s.zero(path, min(end, log.Floor.Offset-1)/512*512)
}

var errNothing = errors.New("there is nothing to damage yet")

func (s *damager) inspect() (*logReport, error) {
	out, err := exec.Command(s.command, "wal", "stat", "--json", s.data).Output()
	log := new(logReport)
	if len(out) == 0 || json.Unmarshal(out, log) != nil {
		return nil, fmt.Errorf("connect wal stat %s: %w: %s", s.data, err, out)
	}
	return log, nil
}

// split returns the segment that was written last, and those before it.
func (r *logReport) split() (newest segment, old []segment, _ error) {
	used := slices.DeleteFunc(slices.Clone(r.Segments), func(s segment) bool { return s.End == 0 })
	if len(used) == 0 {
		return segment{}, nil, errNothing
	}
	slices.SortFunc(used, func(a, b segment) int { return slices.Compare([]byte(a.File), []byte(b.File)) })
	return used[len(used)-1], used[:len(used)-1], nil
}

// flip changes one bit below end.
func (s *damager) flip(path string, end int64) (string, error) {
	if end <= 0 {
		return "", errNothing
	}
	at := int64(s.where * float64(end))
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	b := make([]byte, 1)
	_, err = f.ReadAt(b, at)
	if err == nil {
		b[0] ^= 1 << (at % 8)
		_, err = f.WriteAt(b, at)
	}
	return fmt.Sprintf("%s at %d", filepath.Base(path), at), errors.Join(err, f.Close())
}

// zero overwrites a file with zeros from an offset on. The offset must be below what the superblock
// records as durable, because a log that lacks only its last writes is exactly what a power cut before
// their sync leaves. It must also be after the segment's activation record: without that the segment
// looks unused, which is a different kind of damage.
func (s *damager) zero(path string, from int64) (string, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	header := make([]byte, 512)
	if _, err := f.ReadAt(header, 0); err != nil {
		return "", err
	}
	if activation := int64(binary.LittleEndian.Uint64(header[72:])); from < activation {
		return "", errNothing
	}
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	_, err = f.WriteAt(make([]byte, info.Size()-from), from)
	return fmt.Sprintf("%s from %d on", filepath.Base(path), from), err
}

// newerSuperblock removes the superblock with the higher counter.
func (s *damager) newerSuperblock() (string, error) {
	newer, highest := "", uint64(0)
	for _, name := range []string{"superblock.a", "superblock.b"} {
		b, err := os.ReadFile(filepath.Join(s.data, "wal", name))
		if err != nil || len(b) < 24 {
			continue // lost before
		}
		if counter := binary.LittleEndian.Uint64(b[16:]); counter >= highest {
			newer, highest = name, counter
		}
	}
	if newer == "" {
		return "", errNothing
	}
	return newer, os.Remove(filepath.Join(s.data, "wal", newer))
}

// snapshots removes the snapshots of all groups, or flips a bit in each.
func (s *damager) snapshots(kind damageKind) (string, error) {
	hit := 0
	err := filepath.WalkDir(filepath.Join(s.data, "snap"), func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		hit++
		if kind == snapshotsLost {
			return os.Remove(path)
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		_, err = s.flip(path, info.Size())
		return err
	})
	if err == nil && hit == 0 {
		err = errNothing
	}
	return fmt.Sprintf("%d files", hit), err
}
