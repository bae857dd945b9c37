package replay

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/internal/system/datadir"
)

// loadStateOnDisk opens a copy of the state that the machine keeps on disk. It reports false if the machine keeps none,
// or if that state is unusable; in the latter case it opens an empty state.
func (r *replay) loadStateOnDisk() (loaded bool, err error) {
	if !r.stage.IsDurable() {
		return false, nil
	}
	if r.Scratch == "" {
		return false, errors.New("replaying an on-disk state requires a scratch directory")
	}
	dir := filepath.Join(r.Scratch, "state")
	err = os.CopyFS(dir, os.DirFS(datadir.StatePath(r.Dir, r.Group)))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, fmt.Errorf("copy the state: %w", err)
	}
	if err == nil {
		found, err := r.stage.Open(dir)
		at := r.stage.Index()
		if err == nil && found && at >= r.log.Mark().Index && (r.To == 0 || at <= r.To) {
			r.state.Snapshot = at
			return true, nil
		}
		r.diskStateErr = err
		if err := r.stage.Close(); err != nil {
			return false, err
		}
	}
	dir = filepath.Join(r.Scratch, "empty")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return false, err
	}
	_, err = r.stage.Open(dir)
	return false, err
}
