package server_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type (
	mailRow   struct{ Address string }
	mailTable struct {
		Rows    statemachine.Table[int, *mailRow]
		Indexes statemachine.Indexes
	}
)

var (
	addMail = statemachine.Write("add", func(s *mailTable, _ statemachine.Meta, row mailRow) (bool, error) {
		return true, s.Rows.Put(s.Rows.Len(), &row)
	}).Key("Address")
	// editMail leaves a stale entry in the index.
	editMail = statemachine.Write("edit", func(s *mailTable, _ statemachine.Meta, row mailRow) (bool, error) {
		*s.Rows.At(0) = row
		return true, nil
	}).Key("Address")
)

func mailService(normalize func(string) string) server.Service {
	rows := func(s *mailTable) *statemachine.Table[int, *mailRow] { return &s.Rows }
	key := func(row *mailRow) statemachine.Key { return statemachine.NewKey(normalize(row.Address)) }
	return server.Typed(func() *mailTable { return new(mailTable) }, addMail, editMail, statemachine.Index("address", rows, key))
}

func mailDirectory(t *testing.T, storage string) directory {
	d := directory{t, anyPort(t)}
	d.cfg.Members[0].HTTP, d.cfg.State.Storage = "", storage
	return d
}

// runsMail runs a binary with a key function, takes a snapshot of each group after the actions, and
// reports whether the status has shown a mismatch at the start.
func (d directory) runsMail(binary uint64, normalize func(string) string, actions ...action) (hasMismatch bool) {
	d.Helper()
	s := serveWith(d.T, d.cfg, mailService(normalize), server.AsBinary(binary))
	awaitReady(d.T, s)
	time.Sleep(time.Second) // virtual, for the shards
	hasMismatch = statusOf(d.T, d.cfg).IndexMismatch != ""
	for _, action := range actions {
		action(d.T, s)
	}
	for _, g := range s.Node().Groups() {
		_, err := g.Snapshot(d.Context())
		d.must(err)
	}
	closeServer(d, s)
	return hasMismatch
}

func TestEditedKeyFunctionIsRejected(t *testing.T) {
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			d := mailDirectory(t, storage)
			d.runsMail(1, strings.Clone, sent(addMail, mailRow{"Ann"}))
			marker, err := os.ReadFile(filepath.Join(d.cfg.Node.Data, "snap", "indexes", "1"))
			if string(marker) != "0000000000000001" { // a stored format
				t.Errorf("%s: the marker is %q, %v", storage, marker, err)
			}

			for range 2 {
				_, err = d.open(mailService(strings.ToLower), server.AsBinary(2))
				wantRejection(t, err, "the key function of the index address has changed")
			}
			if d.runsMail(1, strings.Clone) || d.runsMail(3, strings.TrimSpace) {
				t.Errorf("%s: a function that returns the stored keys has a mismatch", storage)
			}

			applyOverride(t, err)
			if !d.runsMail(2, strings.ToLower) {
				t.Errorf("%s: the status does not report the accepted mismatch", storage)
			}
		})
	}
}

func TestEditedKeyFunctionInAShardStopsTheNode(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		var servers []*server.Server
		configs := threeConfigs(t)
		for _, cfg := range configs {
			cfg.Shards.Count, cfg.Shards.Replicas = 2, 3
			servers = append(servers, serveWith(t, cfg, mailService(strings.Clone), server.AsBinary(1)))
		}
		awaitReady(t, servers[0])
		sent(addMail, mailRow{"Ann"})(t, servers[0])
		closeServer(t, servers[0])
		d := directory{t, configs[0]}
		d.runsMail(1, strings.Clone) // for the snapshots

		s, err := d.open(mailService(strings.ToLower), server.AsBinary(2))
		if err == nil {
			time.Sleep(time.Second) // virtual
			err = s.Node().Err()
			_ = s.Close() // it repeats the error
		}
		wantRejection(t, err, "the key function of the index address has changed")
		d.runsMail(1, strings.Clone)
	})
}

func TestStaleIndexEntryDoesNotRejectAnotherBinary(t *testing.T) {
	t.Parallel()
	for _, storage := range []string{"memory", "disk"} {
		nettest.Virtual(t, func(t *testing.T) {
			d := mailDirectory(t, storage)
			d.runsMail(1, strings.Clone, sent(addMail, mailRow{"Ann"}), sent(editMail, mailRow{"Bob"}))
			if !d.runsMail(2, strings.Clone) || !d.runsMail(3, strings.Clone, sent(editMail, mailRow{"Ann"})) {
				t.Errorf("%s: the status does not report the stale entry", storage)
			}

			// The check resumes at the first start after the repair.
			d.runsMail(3, strings.Clone)
			_, err := d.open(mailService(strings.ToLower), server.AsBinary(4))
			wantRejection(t, err, "the key function")

			// Release 0.13 does not maintain the markers.
			d.runsOn013()
			d.runsMail(4, strings.ToLower)
		})
	}
}
