package manual_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// This file holds the code of "A machine on a database" in embedding.md.

var applyLedger, queryLedger = statemachine.Methods(newLedger)

func startLedger(n *node.Node) (*node.Group, error) {
	machine, err := statemachine.NewMachine(newLedger, applyLedger, queryLedger)
	if err != nil {
		return nil, err
	}
	return n.StartGroup(1, machine)
}

func writeLedger(ctx context.Context, group *node.Group, command []byte) ([]byte, error) {
	request, err := applyLedger.With(command)
	if err != nil {
		return nil, err
	}
	result, err := group.Propose(ctx, request.Command)
	if err != nil {
		return nil, err
	}
	return applyLedger.DecodeResponse(result.Answer)
}

func readLedger(ctx context.Context, group *node.Group) ([]byte, error) {
	request, err := queryLedger.With(nil)
	if err != nil {
		return nil, err
	}
	result, err := group.Read(ctx, request.Command, node.Linearizable)
	if err != nil {
		return nil, err
	}
	return queryLedger.DecodeResponse(result.Answer)
}

// ledger is a Store on bbolt that counts its commands in the sequence of its only bucket. The bucket's keys are the records.
type ledger struct {
	db *bbolt.DB
	tx *bbolt.Tx
}

var (
	_ statemachine.Store = (*ledger)(nil)

	ledgerBucket = []byte("ledger")
	// ledgerApplies counts the calls of Apply on all ledgers.
	ledgerApplies atomic.Int64
)

func newLedger() *ledger { return new(ledger) }

func (l *ledger) bucket() *bbolt.Bucket { return l.tx.Bucket(ledgerBucket) }

func (l *ledger) Apply(statemachine.Meta, []byte) ([]byte, error) {
	ledgerApplies.Add(1)
	if _, err := l.bucket().NextSequence(); err != nil {
		return nil, statemachine.Fatal(err)
	}
	return l.Query(nil)
}

func (l *ledger) Query([]byte) ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, l.bucket().Sequence()), nil
}

func (l *ledger) Snapshot(w io.Writer) error {
	return binary.Write(w, binary.BigEndian, l.bucket().Sequence())
}

func (l *ledger) Restore(r io.Reader) error {
	var count uint64
	if err := errors.Join(binary.Read(r, binary.BigEndian, &count), l.tx.DeleteBucket(ledgerBucket)); err != nil {
		return err
	}
	bucket, err := l.tx.CreateBucket(ledgerBucket)
	if err != nil {
		return err
	}
	return bucket.SetSequence(count)
}

func (l *ledger) Open(dir string) (records []statemachine.Record, err error) {
	if l.db, err = bbolt.Open(filepath.Join(dir, "ledger.db"), 0o600, nil); err != nil {
		return nil, err
	}
	if l.tx, err = l.db.Begin(true); err != nil {
		return nil, err
	}
	bucket, err := l.tx.CreateBucketIfNotExists(ledgerBucket)
	if err != nil {
		return nil, err
	}
	err = bucket.ForEach(func(key, value []byte) error {
		records = append(records, statemachine.Record{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		return nil
	})
	return records, err
}

func (l *ledger) Commit(changed []statemachine.Record) (err error) {
	for _, r := range changed {
		if r.Value == nil {
			err = l.bucket().Delete(r.Key)
		} else {
			err = l.bucket().Put(r.Key, r.Value)
		}
		if err != nil {
			return err
		}
	}
	if err := l.tx.Commit(); err != nil {
		return err
	}
	l.tx, err = l.db.Begin(true)
	return err
}

func (l *ledger) Close() error {
	if l.tx != nil {
		_ = l.tx.Rollback() // fails after a failed Commit, which has rolled back already
	}
	if l.db == nil {
		return nil
	}
	return l.db.Close()
}

// openVirtual opens one of members on the test's in-memory network.
func openVirtual(t *testing.T, self node.Member, members []node.Member, dir string, log io.Writer) *node.Node {
	t.Helper()
	n, err := node.Open(node.Options{ClusterID: "ledger", ID: self.ID, Dir: dir, Members: members, SegmentBytes: 128 << 10,
		PeerListener: nettest.ListenAt(t, self.Address), PeerDial: nettest.Network(t).Dial,
		Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

// Three members write once each, and restart. Each applies every command once, so it has resumed from its database.
func TestStoreResumesFromItsDatabase(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
		defer cancel()
		var members []node.Member
		for id := range uint64(3) {
			members = append(members, node.Member{ID: id + 1, Address: nettest.Address(t)})
		}
		dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
		ledgerApplies.Store(0)

		count := uint64(0)
		for range 2 {
			var nodes []*node.Node
			for i, m := range members {
				nodes = append(nodes, openVirtual(t, m, members, dirs[i], t.Output()))
				if _, err := startLedger(nodes[i]); err != nil {
					t.Fatal(err)
				}
			}
			for _, n := range nodes {
				if err := n.Group(1).WaitReady(ctx); err != nil {
					t.Fatal(err)
				}
				count++
				if got, err := writeLedger(ctx, n.Group(1), []byte("x")); err != nil || binary.BigEndian.Uint64(got) != count {
					t.Fatalf("write: got %v, %v; want %d", got, err, count)
				}
			}
			for _, n := range nodes {
				if got, err := readLedger(ctx, n.Group(1)); err != nil || binary.BigEndian.Uint64(got) != count {
					t.Fatalf("read: got %v, %v; want %d", got, err, count)
				}
			}
			for _, n := range nodes {
				if err := n.Close(); err != nil {
					t.Fatal(err)
				}
			}
		}

		if got := ledgerApplies.Load(); got != int64(3*count) {
			t.Errorf("Apply was called %d times, want %d", got, 3*count)
		}
	})
}
