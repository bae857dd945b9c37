package server_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// addNote declares a write that increments a counter, unless the note is too long.
func addNote[S any](longest int, increment func(S) (uint64, error)) *statemachine.Command[S, string, uint64] {
	return statemachine.Write("add", func(s S, _ statemachine.Meta, note string) (uint64, error) {
		if len(note) > longest {
			return 0, errors.New("too long")
		}
		return increment(s)
	})
}

// expectRollback writes notes to group 7, expects a stricter binary to stop at the last one, and rolls back. The log starts with
// the given number of large rejected notes, which split the replay into batches between which a snapshot can start.
func expectRollback(d directory, service func(longest int) server.Service, large int, beforeUpgrade func()) {
	start := func(longest int) (*server.Server, error) {
		s := serveWith(d.T, d.cfg, service(longest), server.AsBinary(uint64(longest)))
		d.must(s.Node().Group(1).CatchUp(d.Context()))
		if err := s.Node().CreateGroup(d.Context(), 7); !errors.Is(err, node.ErrGroupExists) {
			d.must(err)
		}
		synctest.Wait()
		return s, s.Node().Group(7).CatchUp(d.Context())
	}
	s, err := start(100)
	d.must(err)
	request, err := addNote[*uint64](0, nil).With(strings.Repeat("x", 512<<10))
	d.must(err)
	for range large {
		_, err := s.Node().Group(7).Propose(d.Context(), request.Command)
		d.must(err)
	}
	dial(d.T, d.cfg).expect("select 7\r\nadd a\r\n", "+OK", ":1")
	dial(d.T, d.cfg).expect("select 7\r\nmulti\r\nadd b\r\nadd lengthy\r\nexec\r\n", "+OK", "+OK", "+QUEUED", "+QUEUED", "*2", ":2", ":3")
	closeServer(d, s)

	beforeUpgrade()
	s, _ = start(5)
	if status := s.Node().Group(7).Status(); !strings.Contains(status.Failed, `command "add", index`) || status.SnapshotIndex != 0 {
		d.Errorf("want a stopped group without a snapshot: %+v", status)
	}
	closeServer(d, s)

	_, err = start(100)
	d.must(err)
	dial(d.T, d.cfg).expect("select 7\r\nadd c\r\n", "+OK", ":4")
}

func TestChangedRuleStopsTheReplay(t *testing.T) {
	service := func(longest int) server.Service {
		return server.Typed(func() *uint64 { return new(uint64) }, addNote(longest, func(n *uint64) (uint64, error) { *n++; return *n, nil }))
	}
	onDirectory(t, func(d directory) { expectRollback(d, service, 40, func() { d.cfg.Snapshot.Entries = 1 }) })
}

func TestChangedRuleStopsTheRebuildOfAStateOnDisk(t *testing.T) {
	service := func(longest int) server.Service {
		return server.OnDisk(bolt.Buckets("b"), addNote(longest, func(tx *bbolt.Tx) (uint64, error) { return tx.Bucket([]byte("b")).NextSequence() }))
	}
	onDirectory(t, func(d directory) {
		expectRollback(d, service, 0, func() { d.must(os.RemoveAll(filepath.Join(d.cfg.Node.Data, "state", "7"))) })
	})
}
