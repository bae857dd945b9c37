package snap

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// IsMissing reports whether the file of a snapshot does not exist. The store does not notice when another program deletes one.
func (s *privateStore) IsMissing(m Manifest) bool {
	_, err := os.Stat(filepath.Join(s.dir, m.identity().name()))
	return errors.Is(err, fs.ErrNotExist)
}
