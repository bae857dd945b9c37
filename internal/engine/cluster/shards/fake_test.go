package shards

import (
	"cmp"
	"log/slog"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// fake is a passive environment for node 1, which the test drives. The embedded interfaces are nil.
type fake struct {
	drive.Process
	drive.Network
	drive.EventQueue
	drive.ApplyStage
	drive.SnapshotStore
	t     *testing.T
	disk  *crashfs.Mem
	node  *drive.Node
	group *drive.Group
	core  *replica.Replica // the core of the most recently started group
	peers []uint64
	posts int // the number of events that were posted
	sent  []transport.Kind
}

// newFake returns a driver of group 1 that has not started, with a log in memory.
func newFake(t *testing.T, voters ...uint64) (*fake, *drive.Driver) {
	f := &fake{t: t, disk: crashfs.NewMem()}
	f.node = &drive.Node{Logger: slog.New(slog.DiscardHandler), Network: f, Process: f, Peers: drive.NewPeers(1),
		Forwards: drive.NewRequests[drive.SentBatch](0), Clock: clocks.New(func() clocks.Reading { return clocks.Reading{} }),
		Options: drive.Options{Member: 1, Tick: time.Millisecond, ElectionTicks: 10, HeartbeatTicks: 1, SyncTimeout: time.Second,
			EntryBytes: 1 << 10, InflightBytes: 1 << 20, HasConfiguredPeers: len(voters) > 1}}
	f.node.SetLog(f.openLog(), clusterid.Derive("test", ""), clusterid.Record{})
	d := f.newDriver(voters...)
	f.group = d.Group
	return f, d
}

func (f *fake) newDriver(voters ...uint64) *drive.Driver {
	g := &drive.Group{ID: 1, Node: f.node, Logger: f.node.Logger, InitialMembers: voters, Events: f, ApplyStage: f, Observer: f}
	g.Snapshots.Store = f
	g.Applier = drive.NewApplier(g, apply.New(nil))
	return drive.NewDriver(g, drive.NewLoop(f.node, 8, f))
}

// startAsShard starts a driver as the node's only shard.
func (f *fake) startAsShard(d *drive.Driver) {
	d.ID, f.node.Shards.Count = 2, 1
	_, err := d.Start()
	f.must(err)
}

func (f *fake) openLog() *wal.Log {
	log, err := wal.Open(wal.Options{FS: f.disk, Dir: "wal", SegmentBytes: 1 << 20, Inline: true, Repair: true,
		Identity: wal.Identity{ClusterID: "test", NodeID: 1}})
	f.must(err)
	f.t.Cleanup(func() { _ = log.Close() })
	return log
}

func (f *fake) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// tick advances the node's clock. The node has no ShardManager, so this runs nothing in this package.
func (f *fake) tick(ticks int) {
	for range ticks {
		f.node.OnTick(false, 0)
	}
}

func (f *fake) Post(e drive.Event) bool {
	f.posts++
	f.core = cmp.Or(e.Core, f.core)
	return true
}

func (f *fake) Send(_, _ uint64, kind transport.Kind, _ []byte) error {
	f.sent = append(f.sent, kind)
	return nil
}

func (f *fake) SendUrgent(to, g uint64, k transport.Kind, p []byte) error { return f.Send(to, g, k, p) }

func (f *fake) Peers() []uint64                            { return f.peers }
func (f *fake) Members() []uint64                          { return f.peers }
func (f *fake) Each(visit func(*drive.Group))              { visit(f.group) }
func (f *fake) Append(u wal.Update) error                  { return f.node.WAL().Append([]wal.Update{u}, true) }
func (f *fake) RunOnLogWriter(work func() error) error     { return work() }
func (f *fake) Random() uint64                             { return 1 }
func (f *fake) Rejection() string                          { return "" }
func (f *fake) Enqueue(drive.Task) bool                    { return true }
func (f *fake) List() []snap.Manifest                      { return nil }
func (f *fake) Persist(drive.AppendRequest)                {}
func (f *fake) FlushAfter(time.Duration)                   {}
func (f *fake) Kick()                                      {}
func (f *fake) Emit(drive.Notification)                    {}
func (f *fake) OnStartupResponse()                         {}
func (f *fake) OnStart()                                   {}
func (f *fake) OnCaughtUp()                                {}
func (f *fake) OnMembershipChange(*apply.Membership, bool) {}
func (f *fake) OnStop()                                    {}
