package wal

import (
	"errors"
	"slices"
)

// Metadata returns the caller-defined data stored by [Log.SetMetadata] or Options.Metadata, or nil if there is none. ok
// is false if the metadata was lost along with both copies of the superblock. The caller must not modify the result.
func (l *Log) Metadata() (metadata []byte, ok bool) {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	return l.metadata, l.hasSuperblock
}

// SetMetadata atomically and durably replaces the metadata. It should be small, because every superblock repeats it. Releases up to
// 0.3 cannot open a log that has metadata.
func (l *Log) SetMetadata(metadata []byte) error {
	l.writeMu.Lock()
	defer l.writeMu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	if err := l.super.reserve(superblockSize(len(l.sortedGroups()), metadata)); err != nil {
		return l.allocationError(err)
	}
	if err := l.syncActive(); err != nil {
		return err
	}
	l.metadata, l.hasSuperblock = slices.Clone(metadata), true
	if err := l.writeSuperblock(false); err != nil {
		return l.poison(err)
	}
	return nil
}

// ReadMetadata returns the [Log.Metadata] of the log in o.Dir, without opening the log.
func ReadMetadata(o InspectOptions) (metadata []byte, ok bool, err error) {
	var files superblockState
	s, err := files.open(readOnlyFS{orOS(o.FS)}, o.Dir, true)
	if err = errors.Join(err, files.close()); err != nil || s == nil {
		return nil, false, err
	}
	return s.metadata, true, nil
}
