package node

import (
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/memnet"
)

// hookedDisk calls a function before each fsync of a WAL segment's data.
type hookedDisk struct {
	vfs.OS
	onSync func()
}

type hookedFile struct {
	vfs.File
	onSync func()
}

func (d hookedDisk) OpenFile(name string, flag int) (vfs.File, error) {
	f, err := d.OS.OpenFile(name, flag)
	if err != nil {
		return nil, err
	}
	return hookedFile{f, d.onSync}, nil
}

func (f hookedFile) SyncData() error {
	f.onSync()
	return f.File.SyncData()
}

// hookedSnapshot is an in-memory machine that calls a function in Snapshot.
type hookedSnapshot struct {
	blank
	onSnapshot func()
}

func (m hookedSnapshot) Snapshot(io.Writer) error {
	m.onSnapshot()
	return nil
}

// startWithSnapshotHook completes the options of a single node, and returns its ready group.
func startWithSnapshotHook(t *testing.T, o Options, onSnapshot func()) *Group {
	t.Helper()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	var network memnet.Network
	l, err := network.Listen(network.Address())
	ok(err)
	o.ClusterID, o.ID, o.Dir, o.SegmentBytes = "test", 1, t.TempDir(), 1<<20
	o.Members, o.PeerListener, o.PeerDial = []Member{{ID: 1, Address: l.Addr().String()}}, l, network.Dial
	n, err := Open(o)
	ok(err)
	t.Cleanup(func() { ok(n.Close()) })

	g, err := n.StartGroup(1, hookedSnapshot{onSnapshot: onSnapshot})
	ok(err)
	ok(g.WaitReady(t.Context()))
	_, err = g.Propose(t.Context(), nil)
	ok(err)
	return g
}

// This test needs the real clock, because the virtual one stops while a goroutine waits for the WAL's mutex. Instead, the WAL
// records the start of the blocked fsync as an hour ago.
func TestBackupFailsIfTheDiskHangs(t *testing.T) {
	t.Parallel()
	var isHung atomic.Bool
	writing, repaired := make(chan struct{}), make(chan struct{})
	defer close(repaired)

	o := Options{Tick: 5 * time.Millisecond, SyncTimeout: patience}
	o.logFS = hookedDisk{onSync: func() {
		if isHung.Load() {
			<-repaired
		}
	}}
	o.logClock = func() time.Time {
		if isHung.Load() {
			return time.Now().Add(-time.Hour)
		}
		return time.Now()
	}
	g := startWithSnapshotHook(t, o, sync.OnceFunc(func() {
		close(writing)
		<-repaired
	}))

	go func() {
		<-writing
		isHung.Store(true)
		g.Go(nil).Discard()
	}()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if _, err := g.OpenSnapshot(ctx); err == nil || !strings.Contains(err.Error(), "WAL fsync has been stalled") {
		t.Errorf("OpenSnapshot = %v, want an error about the stalled fsync", err)
	}
}

func TestSlowBackupIsNotAHang(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		writing := make(chan struct{})
		g := startWithSnapshotHook(t, Options{}, sync.OnceFunc(func() {
			close(writing)
			time.Sleep(10 * backupPatience)
		}))
		go func() {
			<-writing
			g.Go(nil).Discard() // it is appended to the WAL, but not applied before the snapshot ends
		}()

		r, err := g.OpenSnapshot(t.Context())
		if err == nil {
			err = r.Close()
		}
		if err != nil {
			t.Error(err)
		}
	})
}
