package bolt

import (
	"bufio"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/connectraft/connect/internal/state/boltfile"
	"github.com/connectraft/connect/statemachine"
)

// Open opens the state in a directory and begins a transaction.
func (m *machine) Open(dir string) (records []statemachine.Record, err error) {
	m.dir = dir
	if err := m.open(); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	return boltfile.Records(m.tx), nil
}

// open opens the file, or creates it, and begins a transaction.
func (m *machine) open() (err error) {
	if m.db, err = boltfile.Open(m.dir, boltfile.BucketsFile, readAll); err != nil {
		return err
	}
	err = boltfile.Guard(func() error {
		if err := m.db.Update(m.makeBuckets); err != nil { // committed at once, so that reads see them
			return fmt.Errorf("bolt: create buckets: %w", err)
		}
		m.tx, err = m.db.Begin(true)
		return err
	})
	if errors.Is(err, statemachine.ErrCorrupt) {
		m.db = nil // the panic may have left bbolt's locks held, so Close could block
		return fmt.Errorf("bolt: %s: %w", filepath.Join(m.dir, boltfile.BucketsFile), err)
	}
	return err
}

// makeBuckets creates any missing buckets of those that were passed to Buckets.
func (m *machine) makeBuckets(tx *bbolt.Tx) error {
	for _, name := range m.buckets {
		if tx.Bucket(name) != nil {
			continue
		}
		if _, err := tx.CreateBucket(name); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// readAll reads every key and value, to find pages that the disk cannot read.
func readAll(tx *bbolt.Tx) error {
	s := streamWriter{bufio.NewWriterSize(crc32.NewIEEE(), bufferBytes)} // the checksum reads every byte
	return tx.ForEach(s.bucket)
}

// Close discards uncommitted changes. It waits for running read transactions.
func (m *machine) Close() (err error) {
	if m.tx != nil {
		if err = m.tx.Rollback(); errors.Is(err, bbolterrors.ErrTxClosed) { // a failed commit has closed it
			err = nil
		}
	}
	if m.db != nil {
		err = errors.Join(err, boltfile.Close(m.db))
	}
	m.db, m.tx = nil, nil
	return err
}
