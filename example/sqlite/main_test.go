package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestMain(m *testing.M) { proctest.Main(m) }

func TestLedger(t *testing.T) {
	smtest.Pedantic(t)
	apply, query := statemachine.Methods(newLedger)
	smtest.Check(t, newLedger, func(r *rand.Rand) (statemachine.Request, error) {
		e := Entry{Account: fmt.Sprint(r.IntN(5)), Cents: r.Int64N(100) - 40}
		if r.IntN(3) == 0 {
			return query.With(e)
		}
		return apply.With(e)
	})
}

func TestNoWriteAfterAutomaticRollback(t *testing.T) {
	l := newLedger()
	defer l.Close()
	if _, err := l.Open(t.TempDir()); err != nil {
		t.Fatal(err)
	}
	// Imitate a transient I/O error, which fails the SELECT and ends the transaction.
	if _, err := l.tx.Exec(`DROP TABLE accounts`); err != nil {
		t.Fatal(err)
	}
	if err := l.Snapshot(io.Discard); err == nil {
		t.Fatal("Snapshot without the accounts table succeeded, want an error")
	}
	_, _ = l.tx.Exec(`ROLLBACK`)
	if _, err := l.Apply(statemachine.Meta{}, Entry{"ann", 1}); err == nil {
		t.Error("Apply after the rollback succeeded, want an error")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestOpenFindsCorruptPage(t *testing.T) {
	const pageBytes = 4096
	for name, corrupt := range map[string]func(page []byte){
		"zeroed page": func(page []byte) { clear(page) },
		"changed key": func(page []byte) { page[bytes.Index(page, []byte("ann"))]++ },
	} {
		t.Run(name, func(t *testing.T) {
			l, dir := newLedger(), t.TempDir()
			_, err := l.Open(dir)
			must(t, err)
			_, err = l.Apply(statemachine.Meta{}, Entry{"ann", 500})
			must(t, errors.Join(err, l.Commit(nil), l.Close()))

			path := filepath.Join(dir, "ledger.db")
			content, err := os.ReadFile(path)
			must(t, err)
			corrupt(content[pageBytes : 2*pageBytes]) // the root of the accounts table
			must(t, os.WriteFile(path, content, 0o600))

			l = newLedger()
			defer l.Close()
			if _, err := l.Open(dir); !errors.Is(err, statemachine.ErrCorrupt) {
				t.Errorf("Open = %v, want ErrCorrupt", err)
			}
		})
	}
}

func TestWALShrinksAfterLargeTransaction(t *testing.T) {
	l, dir := newLedger(), t.TempDir()
	defer l.Close()
	_, err := l.Open(dir)
	must(t, err)
	for i, size := range []int{17 << 20, 1} {
		must(t, l.Commit([]statemachine.Record{{Key: []byte{byte(i)}, Value: make([]byte, size)}}))
	}

	info, err := os.Stat(filepath.Join(dir, "ledger.db-wal"))
	must(t, err)
	if info.Size() > 16<<20 {
		t.Errorf("the WAL has %d bytes, want at most 16 MiB", info.Size())
	}
}

func connect(t *testing.T, nodes ...*proctest.Node) *client.Client {
	t.Helper()
	options := client.Options{Timeout: waittest.Max}
	for _, n := range nodes {
		options.Addresses = append(options.Addresses, n.Client)
	}
	c, err := client.Open(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// deposit adds one cent at a time and counts the acknowledged writes, until stop is called.
func deposit(t *testing.T, c *client.Client, acknowledged *atomic.Int64) (stop func()) {
	var writers sync.WaitGroup
	var isStopped atomic.Bool
	for range 8 {
		writers.Go(func() {
			for !isStopped.Load() {
				if _, err := client.For[Entry, int64](c).Apply(t.Context(), Entry{"ann", 1}); err != nil {
					t.Error(err)
					return
				}
				acknowledged.Add(1)
			}
		})
	}
	t.Cleanup(writers.Wait)
	return func() {
		isStopped.Store(true)
		writers.Wait()
	}
}

func TestFaults(t *testing.T) {
	binary := proctest.Build(t, ".")
	t.Chdir("../..") // cmd/connect is in the main module
	operator := proctest.NewOperator(t, "./cmd/connect")
	cluster := proctest.New(t, binary, 3, "[snapshot]\nentries = 20\n"+proctest.FastRejoin)
	var acknowledged atomic.Int64
	awaitWrites := func() {
		goal := acknowledged.Load() + 300
		cluster.Await("more writes", func() bool { return acknowledged.Load() >= goal })
	}
	checkBalances := func(after string) {
		t.Helper()
		cluster.AwaitVoters()
		for _, n := range cluster.Nodes {
			got, err := client.For[Entry, int64](connect(t, n)).Query(t.Context(), Entry{Account: "ann"})
			if got != acknowledged.Load() || err != nil {
				t.Fatalf("after %s: balance on node %d = %d, %v, want %d", after, n.ID, got, err, acknowledged.Load())
			}
		}
		operator.Run("status --wait --config", cluster.Config)
	}
	cluster.StartAll()
	cluster.Ready()

	stop := deposit(t, connect(t, cluster.Nodes...), &acknowledged)
	for range 2 {
		awaitWrites()
		operator.Run("snapshot 1 2 --config", cluster.Config) // commits, so that the nodes resume from different indexes
		awaitWrites()
		harness.Kill(cluster.Nodes...)
		for _, n := range cluster.Nodes {
			cluster.Wait(n)
		}
		cluster.StartAll()
	}
	awaitWrites()
	stop()
	checkBalances("killing all nodes")

	cluster.LoseDirectory(cluster.Nodes[2])
	cluster.StartAll()
	checkBalances("wiping a node")

	cluster.Kill(cluster.Nodes[0])
	files, _ := filepath.Glob(filepath.Join(cluster.Nodes[0].Dir, "state/1/store/ledger.db*"))
	if len(files) == 0 {
		t.Fatal("the database was not found")
	}
	for _, file := range files {
		if err := os.WriteFile(file, []byte("not a database"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cluster.StartAll()
	checkBalances("corrupting a database")

	backup := filepath.Join(t.TempDir(), "backup")
	operator.Run("backup --output", backup, "--config", cluster.Config)
	cluster.Restore(operator, backup)
	checkBalances("restoring a backup")
}
