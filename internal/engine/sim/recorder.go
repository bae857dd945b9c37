package sim

import (
	"bytes"
	"path"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/vfs"
)

// recorder notes which bytes of segments were written for which append, so that a fault can damage
// bytes that later appends have confirmed.
type recorder struct {
	vfs.FS
	appends uint64 // those that have succeeded and written
	wrote   bool   // since the last of them
	writes  []segmentWrite

	lies, dirLies bool // mutants: syncs of files, or of directories, do nothing
}

func (r *recorder) SyncDir(dir string) error {
	if r.dirLies {
		return nil
	}
	return r.FS.SyncDir(dir)
}

type segmentWrite struct {
	name     string
	from, to int64
	append   uint64 // how many appends came before it
}

// appended counts an append. One that has failed, or had nothing to write, confirms nothing.
func (r *recorder) appended() {
	if r.wrote {
		r.appends++
		r.wrote = false
	}
}

const writesKept = 256

// forget drops the records of files that were removed or renamed.
func (r *recorder) forget(names ...string) {
	r.writes = slices.DeleteFunc(r.writes, func(w segmentWrite) bool {
		return slices.Contains(names, w.name)
	})
}

func (r *recorder) Remove(name string) error {
	r.forget(name)
	return r.FS.Remove(name)
}

func (r *recorder) Rename(oldName, newName string) error {
	if strings.TrimSuffix(oldName, ".tmp") != newName {
		r.forget(oldName, newName) // a file that was free is used again
	}
	return r.FS.Rename(oldName, newName)
}

func (r *recorder) OpenFile(name string, flag int) (vfs.File, error) {
	f, err := r.FS.OpenFile(name, flag)
	name = strings.TrimSuffix(name, ".tmp") // a segment gets its name when it is whole
	if err != nil || !strings.HasSuffix(name, ".wal") {
		return f, err
	}
	return &recordedFile{File: f, r: r, name: name}, nil
}

func (f *recordedFile) SyncData() error {
	if f.r.lies {
		return nil
	}
	return f.File.SyncData()
}

type recordedFile struct {
	vfs.File
	r    *recorder
	name string
}

func (f *recordedFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.File.WriteAt(p, off)
	f.note(p[:n], off)
	return n, err
}

const (
	sectorBytes = 512
	// sectorsMax is the most sectors that a write is split into; a longer write goes to the disk in one
	// piece.
	sectorsMax = 32
)

// WriteVectorAt writes each sector separately, so that a kill leaves a prefix of the sectors, and a
// power cut any subset.
func (f *recordedFile) WriteVectorAt(parts [][]byte, off int64) (n int, err error) {
	all := slices.Concat(parts...)
	defer func() { f.note(all[:n], off) }()
	if len(all) > sectorsMax*sectorBytes {
		return f.File.WriteAt(all, off)
	}
	for n < len(all) && err == nil {
		at := off + int64(n)
		piece := all[n:min(len(all), n+sectorBytes-int(at%sectorBytes))]
		wrote := 0
		wrote, err = f.File.WriteAt(piece, at)
		n += wrote
	}
	return n, err
}

// note notes a write, without the zeros that follow the log's end in a new block.
func (f *recordedFile) note(p []byte, off int64) {
	n := len(bytes.TrimRight(p, "\x00"))
	n = min(len(p), (n+sectorBytes-1)/sectorBytes*sectorBytes)
	if len(f.r.writes) == writesKept {
		f.r.writes = append(f.r.writes[:0], f.r.writes[writesKept/2:]...)
	}
	f.r.wrote = true
	f.r.writes = append(f.r.writes, segmentWrite{f.name, off, off + int64(n), f.r.appends})
}

// confirmed returns an offset that was written at least two appends ago and not since, in a file that
// still exists. The data there is acknowledged, and later frames prove that.
func (r *recorder) confirmed(pick func(n int) int) (name string, at int64, ok bool) {
	for range 20 {
		if len(r.writes) == 0 {
			return "", 0, false
		}
		i := pick(len(r.writes))
		if pick(2) == 0 {
			i = max(i, len(r.writes)-8) // prefer recent writes: old ones matter little
		}
		w := r.writes[i]
		if w.append+3 > r.appends || w.to == w.from || !r.exists(w.name) {
			continue
		}
		at := w.from + int64(pick(int(w.to-w.from)))
		later := slices.ContainsFunc(r.writes[i+1:], func(w2 segmentWrite) bool {
			return w2.name == w.name && w2.from <= at && at < w2.to
		})
		if !later {
			return w.name, at, true
		}
	}
	return "", 0, false
}

func (r *recorder) exists(name string) bool {
	names, err := r.FS.List(path.Dir(name))
	return err == nil && slices.Contains(names, path.Base(name))
}
