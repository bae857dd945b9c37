package drive

import (
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/clocks"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// fake is a passive process and group environment, which the test drives.
type fake struct {
	t             *testing.T
	disk          *crashfs.Mem
	group         *Group
	inbox         Inbox
	wakeups       int // number of requested loop iterations
	tasks         []Task
	readys        []AppendRequest
	events        []string
	sent          []transport.Kind
	disconnected  bool // sends fail with ErrNotConnected
	full          bool // appends fail with ErrDiskFull
	onSend        func()
	onPost        func() // called after an event is added to the inbox
	peers         []uint64
	outbox        []sent
	others        []*Group        // the node's other groups
	expectFailure bool            // a node failure is expected and has not happened yet
	delays        []time.Duration // the arguments of FlushAfter
}

// sent is a permit message and its recipient.
type sent struct {
	to uint64
	PermitMessage
}

var (
	_ Process         = (*fake)(nil)
	_ LoopEnvironment = (*fake)(nil)
	_ Network         = (*fake)(nil)
)

// newFake returns a driver for group 1 on node 1, with an in-memory WAL.
func newFake(t *testing.T, initial ...uint64) (*fake, *Driver) {
	t.Helper()
	f := &fake{t: t, disk: crashfs.NewMem()}
	n := &Node{Logger: slog.New(slog.DiscardHandler), Network: f, Process: f, Peers: NewPeers(1),
		Forwards: NewRequests[SentBatch](0), Clock: clocks.New(func() clocks.Reading { return clocks.Reading{} }),
		Options: Options{ClusterName: "test", Member: 1, Tick: time.Millisecond, ElectionTicks: 10, HeartbeatTicks: 1,
			SyncTimeout: 10 * time.Millisecond, CommandBytes: 1 << 10, EntryBytes: 1 << 10, InflightBytes: 1 << 20,
			SnapshotEntries: 1 << 20, SnapshotBytes: 1 << 30, HasConfiguredPeers: len(initial) > 1}}
	setLog(n, f.openLog())
	return f, f.start(n, initial...)
}

// setLog gives a node a log that belongs to a cluster.
func setLog(n *Node, log *wal.Log) { n.SetLog(log, clusterid.Derive("test", ""), clusterid.Record{}) }

// openLog opens the log of the node. A log that was open before must be closed.
func (f *fake) openLog() *wal.Log {
	f.t.Helper()
	return openLog(f.t, logOptions(f.disk, 1))
}

// logOptions returns the WAL options for a replica.
func logOptions(disk vfs.FS, id uint64) wal.Options {
	return wal.Options{FS: disk, Dir: "wal", SegmentBytes: 1 << 20, Inline: true, Repair: true,
		Identity: wal.Identity{ClusterID: "test", NodeID: id}}
}

// start creates a driver for group 1, as the node does at startup.
func (f *fake) start(n *Node, initial ...uint64) *Driver {
	g := &Group{ID: 1, Node: n, Logger: n.Logger, InitialMembers: initial,
		Events: f, ApplyStage: f, Limiter: f, SnapshotSender: f, Observer: f}
	g.raftLog.Store(n.WAL().Group(1))
	g.Snapshots.Store = noSnapshots{}
	g.Applier = NewApplier(g, apply.New(noopMachine{}))
	g.NeedsVoterConfirmation.Store(g.HasEmptyLog())
	f.group = g
	return NewDriver(g, NewLoop(n, 8, f))
}

func (f *fake) Post(m Event) bool {
	taken, due := f.inbox.Add(&m, f.group.RedundantAckIndex.Load())
	if due {
		f.wakeups++
	}
	if f.onPost != nil {
		f.onPost()
	}
	return taken
}

func (f *fake) SetDeferrable(w replica.Deferrable) {
	if f.inbox.SetDeferrable(w) {
		f.wakeups++
	}
}

func (f *fake) StepAfter(time.Duration)                       {}
func (f *fake) Drain()                                        {}
func (f *fake) Close() Input                                  { return f.inbox.Close() }
func (f *fake) Enqueue(t Task) bool                           { f.tasks = append(f.tasks, t); return true }
func (f *fake) SendSnapshot(uint64, *pb.Message, func(error)) {}
func (f *fake) Reserve(*Call) error                           { return nil }
func (f *fake) Release(*Call)                                 {}
func (f *fake) SendPermitMessage(to uint64, n PermitMessage) {
	f.outbox = append(f.outbox, sent{to, n})
}
func (f *fake) OnMembershipChange(*apply.Membership, bool) {}
func (f *fake) OnStart()                                   {}
func (f *fake) OnStartupResponse()                         {}
func (f *fake) OnCaughtUp()                                {}
func (f *fake) RunQuery(read func())                       { read() }
func (f *fake) RunInBackground(work func())                { work() }
func (f *fake) OnStop()                                    {}
func (f *fake) Emit(e Notification)                        { f.events = append(f.events, e.Kind) }
func (f *fake) Maintain(work func())                       { work() }
func (f *fake) MaintainNextTick(func())                    {}
func (f *fake) RunOnLogWriter(work func() error) error     { return work() }

func (f *fake) Fail(err error) {
	if !f.expectFailure {
		f.t.Errorf("the node has failed: %v", err)
	}
	f.expectFailure = false
	f.group.Node.Failed.Store(true)
}

func (f *fake) Each(visit func(*Group)) {
	for _, g := range append([]*Group{f.group}, f.others...) {
		visit(g)
	}
}

func (f *fake) Append(u wal.Update) error {
	if f.full {
		return fmt.Errorf("append: %w", wal.ErrDiskFull)
	}
	return f.group.Node.WAL().Append([]wal.Update{u}, true)
}

func (f *fake) Read(work func())                                          { work() }
func (f *fake) Random() uint64                                            { return 1 }
func (f *fake) Rejection() string                                         { return "" }
func (f *fake) CatalogChanged(*apply.Catalog)                             {}
func (f *fake) Members() []uint64                                         { return f.peers }
func (f *fake) Yield()                                                    {}
func (f *fake) Persist(r AppendRequest)                                   { f.readys = append(f.readys, r) }
func (f *fake) FlushAfter(delay time.Duration)                            { f.delays = append(f.delays, delay) }
func (f *fake) Kick()                                                     {}
func (f *fake) SendRaft(uint64, uint64, []*pb.Message)                    {}
func (f *fake) Peers() []uint64                                           { return f.peers }
func (f *fake) SendUrgent(to, g uint64, k transport.Kind, p []byte) error { return f.Send(to, g, k, p) }

func (f *fake) Send(_, _ uint64, kind transport.Kind, _ []byte) error {
	if f.onSend != nil {
		f.onSend()
	}
	if f.disconnected {
		return transport.ErrNotConnected
	}
	f.sent = append(f.sent, kind)
	return nil
}

// takeEvents returns the events since the last call.
func (f *fake) takeEvents() []string {
	events := slices.Clone(f.events)
	f.events = nil
	return events
}

// noSnapshots is an empty snapshot store.
type noSnapshots struct{}

func (noSnapshots) List() []snap.Manifest                    { return nil }
func (noSnapshots) Load(uint64) (SnapshotReader, error)      { return nil, snap.ErrNotFound }
func (noSnapshots) Create(snap.Meta) (SnapshotWriter, error) { return nil, snap.ErrNotFound }
func (noSnapshots) RemoveBefore(uint64, ...uint64) error     { return nil }

// noopMachine is a state machine without a state.
type noopMachine struct{}

func (noopMachine) Apply(contract.Meta, []byte) ([]byte, error) { return nil, nil }
func (noopMachine) Query([]byte) ([]byte, error)                { return nil, nil }
func (noopMachine) Snapshot(io.Writer) error                    { return nil }
func (noopMachine) Restore(r io.Reader) error                   { _, err := io.Copy(io.Discard, r); return err }

// recordingWaiter is a Waiter that records the completions of a call.
type recordingWaiter struct {
	call *Call
	n    int
}

func (e *recordingWaiter) Notify(c *Call) { e.call, e.n = c, e.n+1 }
