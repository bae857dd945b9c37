package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/cmd/connect/internal/s3"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/vfs"
)

// storeOf returns the store that contains path.
func storeOf(ctx context.Context, path string) (backup.Store, error) {
	if strings.HasPrefix(path, s3.Scheme) {
		return s3.New(ctx, path)
	}
	return backup.Local{}, nil
}

// pendingFile is a backup that readers cannot see yet.
type pendingFile interface {
	io.Writer
	// Reset empties the file for another attempt.
	Reset() error
	// Publish makes the complete backup durable and visible.
	Publish(*backup.Summary) error
	// Discard deletes a backup that was not published.
	Discard()
}

func (t *backupClient) createPending(ctx context.Context, path string) (pendingFile, error) {
	if bucket, ok := t.store.(*s3.Bucket); ok {
		return bucket.Create(ctx, path), nil
	}
	f, err := createTemp(path)
	return tempFile{f, path, t.isSuperseded}, err
}

// dirLock excludes other writers from a continuous backup. It is safe for concurrent use.
type dirLock interface {
	io.Closer
	// Confirm fails with [backup.ErrLockLost] unless the lock is still held. number is the highest file number in use.
	Confirm(ctx context.Context, number uint64) error
	// Replace atomically writes a control file.
	Replace(ctx context.Context, path string, content []byte) error
}

// lockDir locks a directory, and removes the incomplete files of earlier writers. New files must be numbered above reserved.
func (t *backupClient) lockDir(ctx context.Context, dir string) (lock dirLock, reserved uint64, err error) {
	if bucket, ok := t.store.(*s3.Bucket); ok {
		if isDir, err := bucket.IsDir(dir); err == nil && !isDir {
			return nil, 0, fmt.Errorf("%s is an object: --follow needs a prefix", dir)
		}
		return bucket.Lock(ctx, dir, func() { t.Logf("%s is in use by another backup process: waiting to take over", dir) })
	}
	if err := (vfs.OS{}).MkdirAll(dir); err != nil {
		return nil, 0, err
	}
	l := &fileLock{path: filepath.Join(dir, backup.LockName)}
	l.Closer, err = vfs.OS{}.Lock(l.path)
	if errors.Is(err, vfs.ErrLocked) {
		return nil, 0, fmt.Errorf("%s is in use by another backup process: %w", dir, err)
	}
	if err != nil {
		return nil, 0, err
	}
	if l.info, err = os.Stat(l.path); err != nil {
		return nil, 0, errors.Join(err, l.Close())
	}
	removeAbandoned(dir)
	return l, 0, nil
}

// fileLock is the dirLock of a local directory.
type fileLock struct {
	io.Closer
	path string
	info os.FileInfo // identifies the file that this process has locked
}

func (l *fileLock) Confirm(context.Context, uint64) error {
	info, err := os.Stat(l.path)
	isReplaced := err == nil && !os.SameFile(info, l.info)
	if isReplaced || errors.Is(err, os.ErrNotExist) {
		return backup.ErrLockLost
	}
	return nil
}

func (l *fileLock) Replace(_ context.Context, path string, content []byte) error {
	return vfs.ReplaceFile(vfs.OS{}, path, content)
}
