package snap

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// IsMissing reports whether the file of a snapshot does not exist. The store does not notice when another program deletes one.
//
// Experimental: This exists for Connect's own packages, and may be deprecated without a replacement.
func (s *Store) IsMissing(m Manifest) bool {
	_, err := os.Stat(filepath.Join(s.dir, m.identity().name()))
	return errors.Is(err, fs.ErrNotExist)
}
