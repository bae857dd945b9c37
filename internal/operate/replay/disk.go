package replay

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
)

// beginOnDisk begins with the state that the machine keeps on disk, in a copy of it. It reports false when the machine has none, or
// it is of no use: then an empty state is open.
func (r *replay) beginOnDisk() (begun bool, err error) {
	if !r.stage.IsDurable() {
		return false, nil
	}
	if r.Scratch == "" {
		return false, errors.New("the state is on disk, and there is no room for a copy")
	}
	dir := filepath.Join(r.Scratch, "state")
	err = os.CopyFS(dir, os.DirFS(filepath.Join(r.Dir, "state", strconv.FormatUint(r.Group, 10))))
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
		r.unusable = err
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
