package node

import (
	"path/filepath"

	"github.com/connectraft/connect/internal/vfs"
)

// OnDiskOf has a node believe that its data directory is alone on a disk whose size is size(). Writes beyond it do not fail.
func OnDiskOf(o *Options, size func(dataDir string) int64) {
	o.spaceOf = func(dir string) (vfs.Space, bool) {
		data := filepath.Dir(dir)
		total := size(data)
		return vfs.Space{Free: max(0, total-filesSize(data)), Total: total}, true
	}
}

// FilesSize returns the size of the files under dir.
func FilesSize(dir string) int64 { return filesSize(dir) }
