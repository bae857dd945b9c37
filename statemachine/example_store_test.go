package statemachine_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// Total is a Store that keeps a sum in a bbolt file, as the sequence of the bucket that also holds Connect's records. Changes
// stay in memory until Commit.
type Total struct {
	db         *bbolt.DB
	sum        uint64
	isRestored bool // the next commit must delete the old records
}

var totalBucket = []byte("total")

func NewTotal() *Total { return new(Total) }

func (t *Total) Apply(_ statemachine.Meta, n uint64) (uint64, error) {
	t.sum += n
	return t.sum, nil
}

func (t *Total) Snapshot(w io.Writer) error { return binary.Write(w, binary.BigEndian, t.sum) }

func (t *Total) Restore(r io.Reader) error {
	t.isRestored = true
	return binary.Read(r, binary.BigEndian, &t.sum)
}

func (t *Total) Open(dir string) (records []statemachine.Record, err error) {
	if t.db, err = bbolt.Open(filepath.Join(dir, "total.db"), 0o600, nil); err != nil {
		return nil, err
	}
	err = t.db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(totalBucket)
		if err != nil {
			return err
		}
		t.sum = b.Sequence()
		return b.ForEach(func(key, value []byte) error {
			records = append(records, statemachine.Record{Key: bytes.Clone(key), Value: bytes.Clone(value)})
			return nil
		})
	})
	return records, err
}

// Commit stores the sum and the records in one transaction.
func (t *Total) Commit(changed []statemachine.Record) error {
	return t.db.Update(func(tx *bbolt.Tx) error {
		if t.isRestored {
			t.isRestored = false
			if err := tx.DeleteBucket(totalBucket); err != nil {
				return err
			}
		}
		b, err := tx.CreateBucketIfNotExists(totalBucket)
		if err != nil {
			return err
		}

		for _, r := range changed {
			if r.Value == nil {
				err = errors.Join(err, b.Delete(r.Key))
			} else {
				err = errors.Join(err, b.Put(r.Key, r.Value))
			}
		}
		return errors.Join(err, b.SetSequence(t.sum))
	})
}

func (t *Total) Close() error {
	if t.db == nil {
		return nil
	}
	return t.db.Close()
}

// A node runs a wrapped Store, and resumes from its last commit after a restart. With package server, pass NewTotal to server.New.
func ExampleStore() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	dir, err := os.MkdirTemp("", "example")
	check(err)
	defer os.RemoveAll(dir)
	ctx := context.Background()
	apply, query := statemachine.Methods(NewTotal)

	for range 2 {
		n, err := node.Open(node.Options{ClusterID: "example", ID: 1, Dir: dir, SegmentBytes: 1 << 20,
			Members: []node.Member{{ID: 1, Address: "127.0.0.1:0"}},
			Tick:    10 * time.Millisecond, // a restarted node waits for 10 to 20 ticks before it campaigns
		})
		check(err)
		machine, err := statemachine.NewMachine(NewTotal, apply, query)
		check(err)
		group, err := n.StartGroup(1, machine)
		check(err)
		check(group.WaitReady(ctx))

		request, err := apply.With(21)
		check(err)
		result, err := group.Propose(ctx, request.Command)
		check(err)
		fmt.Println(apply.DecodeResponse(result.Answer))
		check(n.Close())
	}
	// Output:
	// 21 <nil>
	// 42 <nil>
}
