package diskstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/statemachine"
)

// ReceiveFile stores the file of [Machine.SendFile] durably in the empty directory dir, verifies it as the scrub does, and returns
// its records. It does not access the open state, and may be called from any goroutine.
func (m *Machine) ReceiveFile(ctx context.Context, dir string, size int64, body io.Reader) (records []statemachine.Record, err error) {
	files, path := vfs.OS{}, filepath.Join(dir, boltfile.MapsFile)
	file, err := files.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if err := m.copyToFile(file, size, body); err != nil {
		return nil, err
	}

	var syncing errgroup.Group
	syncing.Go(file.Sync)
	err = boltfile.View(path, func(tx *bbolt.Tx) error {
		if tx.Size() != size || newView(tx).digests == nil {
			return errors.New("the file has the wrong size, or no digests")
		}
		return withCommit(tx, func(c *Commit) error {
			records = c.Records
			return verifyFile(ctx, tx)
		})
	})
	if err != nil { // not wrapped, because statemachine.ErrCorrupt would refer to this node's state
		err = fmt.Errorf("verify the received state file: %v", err)
	}
	return records, errors.Join(err, syncing.Wait(), files.SyncDir(dir))
}

// copyToFile writes each chunk of body while it receives the next one.
func (m *Machine) copyToFile(file vfs.File, size int64, body io.Reader) (err error) {
	const chunkBytes = 2 << 20
	var writing errgroup.Group
	defer func() { err = cmp.Or(err, writing.Wait()) }()
	buffer, other := make([]byte, chunkBytes), make([]byte, chunkBytes)
	for at := int64(0); at < size; at += chunkBytes {
		if m.host.FreeBytes() < size-at+transferReserveBytes { // other groups may be receiving too
			return errTransferSpace
		}
		chunk := buffer[:min(chunkBytes, size-at)]
		if _, err := io.ReadFull(body, chunk); err != nil {
			return err
		}
		if at == 0 {
			boltfile.DuplicateMeta(buffer)
		}
		if err := writing.Wait(); err != nil {
			return err
		}
		writing.Go(func() error {
			_, err := file.WriteAt(chunk, at)
			return err
		})
		vfs.StartWriting(file)
		buffer, other = other, buffer
	}
	return nil
}

// Replace calls reopen, which must close the machine and open it with a later state.
func (m *Machine) Replace(reopen func() error) error {
	if m.options.AroundReplace == nil {
		return reopen()
	}
	return m.options.AroundReplace(reopen)
}
