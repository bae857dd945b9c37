package adminport

import (
	"path/filepath"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/vfs"
)

// files reports problems with the data directory. isFull is set if the WAL is out of space.
func (a *Port) files(isFull bool) admin.Files {
	n := a.backend.Node
	f := admin.Files{LogDeleted: private.Of(n).LogDeleted() != nil,
		NoInodes: isFull && vfs.OutOfInodes(filepath.Join(a.backend.Config.Node.Data, "wal"))}
	if err := private.Of(n).SnapshotDirError(); err != nil {
		f.SnapshotsDenied = err.Error()
	}
	return f
}
