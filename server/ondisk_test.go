package server_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

var (
	note = statemachine.Write("note", func(tx *bbolt.Tx, _ statemachine.Meta, text string) (uint64, error) {
		notes := tx.Bucket([]byte("notes"))
		n, err := notes.NextSequence()
		return n, errors.Join(err, notes.Put(fmt.Appendf(nil, "%08d", n), []byte(text)))
	})
	notes = statemachine.Read("notes", func(tx *bbolt.Tx, _ struct{}) (uint64, error) {
		return tx.Bucket([]byte("notes")).Sequence(), nil
	})
)

func openNotes(t *testing.T, cfg *config.Config, more ...statemachine.On[*bbolt.Tx]) *server.Server {
	t.Helper()
	return openWith(t, cfg, server.OnDisk(bolt.Buckets("notes"), append(more, note, notes)...), server.Options{})
}

// A long read of an on-disk state does not block writes, commits or other reads, and is isolated from them.
func TestLongReadsDoNotBlockOtherRequests(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		started, end := make(chan struct{}), make(chan struct{})
		long := statemachine.Read("long", func(tx *bbolt.Tx, _ struct{}) (uint64, error) {
			close(started)
			<-end
			return tx.Bucket([]byte("notes")).Sequence(), nil
		})
		s, ctx := openNotes(t, anyPort(t), long), t.Context()
		if _, err := note.Call(ctx, s, "first"); err != nil {
			t.Fatal(err)
		}
		result := make(chan uint64, 1)
		go func() {
			n, err := long.Call(ctx, s, struct{}{})
			if err != nil {
				t.Error(err)
			}
			result <- n
		}()
		<-started
		var written []func(context.Context) (uint64, error)
		for range 300 { // enough for several commits, and pipelined because fsync may be slow
			written = append(written, note.Start(ctx, s, strings.Repeat("x", 100_000)))
		}
		for _, wait := range written {
			if _, err := wait(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if n, err := notes.Call(ctx, s, struct{}{}); err != nil || n != 301 {
			t.Errorf("concurrent read = %d notes, %v; want 301", n, err)
		}
		close(end)
		if n := <-result; n != 1 {
			t.Errorf("the long read has seen %d notes, want 1", n)
		}
	})
}

// Each group has its own on-disk state, which survives a restart and is deleted with the group.
func TestGroupsOnDisk(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		s := openNotes(t, cfg)
		c := openClient(t, s.ClientAddr().String())
		ctx, cancel := context.WithTimeout(t.Context(), waitMax)
		defer cancel()
		for id := range uint64(3) {
			if id > 0 {
				if err := s.CreateGroup(ctx, id+1); err != nil {
					t.Fatal(err)
				}
			}
			for range id + 1 {
				if _, err := note.Call(ctx, c.Group(id+1), "a"); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := s.Node().RemoveGroup(ctx, 2); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(filepath.Join(cfg.Node.Data, "state", "2")); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("Stat of the removed group's state = %v, want ErrNotExist", err)
		}
		closeServer(t, s)
		s = openNotes(t, cfg)
		c = openClient(t, s.ClientAddr().String())
		for _, id := range []uint64{1, 3} {
			if n, err := notes.Call(ctx, c.Group(id), struct{}{}); err != nil || n != id {
				t.Errorf("group %d has %d notes, %v", id, n, err)
			}
		}
	})
}
