package node

import (
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/engine/diskspace"
	"github.com/connectraft/connect/internal/system/vfs"
)

// SimulateDiskSize simulates a dedicated disk of size() bytes for the data directory. Writes beyond that size do not fail.
func SimulateDiskSize(o *Options, size func(dataDir string) int64) {
	o.spaceOf = func(dir string) (vfs.Space, bool) {
		data := filepath.Dir(dir)
		total := size(data)
		return vfs.Space{Free: max(0, total-diskspace.DirSize(data)), Total: total}, true
	}
}

// SimulateWALVolume simulates a volume of size() bytes for the WAL, and a large disk for the other files. Writes beyond that size
// do not fail.
func SimulateWALVolume(o *Options, size func() int64) {
	o.spaceOf = func(dir string) (vfs.Space, bool) {
		if filepath.Base(dir) != "wal" {
			return vfs.Space{Free: 1 << 40, Total: 1 << 40}, true
		}
		return vfs.Space{Free: max(0, size()-diskspace.DirSize(dir)), Total: size(), Device: 1}, true
	}
}

// SimulateFreeDataSpace sets the free space of the disk for the other files. Call SimulateWALVolume first.
func SimulateFreeDataSpace(o *Options, free func() int64) {
	spaceOf := o.spaceOf
	o.spaceOf = func(dir string) (vfs.Space, bool) {
		space, ok := spaceOf(dir)
		if space.Device == 0 {
			space.Free = free()
		}
		return space, ok
	}
}

// FilesSize returns the size of the files under dir.
func FilesSize(dir string) int64 { return diskspace.DirSize(dir) }

// FullWhile makes the creation of WAL segments fail with ErrNoSpace while file exists.
func FullWhile(o *Options, file string) { o.logFS = fullWhile{file: file} }

type fullWhile struct {
	vfs.OS
	file string
}

func (f fullWhile) OpenFile(name string, flag int) (vfs.File, error) {
	if _, err := os.Stat(f.file); err == nil && filepath.Ext(name) == ".tmp" {
		return nil, vfs.ErrNoSpace
	}
	return f.OS.OpenFile(name, flag)
}
