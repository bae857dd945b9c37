package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/connectraft/connect/internal/vfs"
)

// ViewStopped is [View] for all groups at once, by id. snapshots has the meaning of Options.Snapshots. It holds
// the log's lock until see returns, so that no node starts meanwhile, and returns [ErrLocked] if one is
// running.
func ViewStopped(o InspectOptions, snapshots func(group uint64) []Mark,
	see func(id Identity, groups map[uint64]*Group) error) error {
	lock, err := Lock(o.FS, o.Dir)
	if err != nil {
		return err
	}
	return errors.Join(viewAll(o, snapshots, see), lock.Close())
}

// Lock prevents the log in dir from being opened until the result is closed. It returns [ErrLocked] if the log
// is open.
func Lock(fs vfs.FS, dir string) (io.Closer, error) {
	lock, err := fs.Lock(filepath.Join(dir, lockName))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %s", ErrLocked, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("wal: lock %s: %w", dir, err)
	}
	return lock, nil
}

func viewAll(o InspectOptions, snapshots func(group uint64) []Mark,
	see func(id Identity, groups map[uint64]*Group) error) error {
	n, err := startInspection(o)
	if err != nil {
		return err
	}
	n.log.o.Snapshots = snapshots
	if err = n.run(); err == nil {
		groups := map[uint64]*Group{}
		for _, id := range n.log.Groups() {
			groups[id] = n.log.Group(id)
		}
		err = see(n.identity, groups)
	}
	return cmp.Or(err, n.close())
}
