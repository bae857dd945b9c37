package node

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/wal"
)

// bareNode is a node that has nothing but its log.
func bareNode(log *wal.Log) *Node {
	n := &Node{log: slog.New(slog.DiscardHandler)}
	n.done = make(chan struct{})
	n.drive = &drive.Node{Logger: n.log, Process: process{n}, Peers: drive.NewPeers(1),
		Forwards: newRequests[drive.SentBatch](), Options: drive.Options{Tick: time.Second, SyncTimeout: time.Minute}}
	n.drive.SetLog(log, clusterid.Derive("test", ""), clusterid.Record{})
	return n
}

// TestLogThatFailsBesideAppendsStopsTheNode has the disk fail a write that is not one of the Ready
// channel, as a group that begins has them. Nothing else may ever be written, so nothing else would
// notice that the log is poisoned: the node has to stop with this one.
func TestLogThatFailsBesideAppendsStopsTheNode(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*Node) error{
		"a fence": func(n *Node) error {
			return n.logWriter.do(func() error { return n.wal().Fence(1) })
		},
		"an update of a group that begins": func(n *Node) error {
			return n.logWriter.appendNow(wal.Update{Group: 1, State: &wal.State{Term: 1}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := crashfs.NewMem()
			log, err := wal.Open(wal.Options{FS: fs, Dir: "wal", SegmentBytes: 1 << 20,
				Identity: wal.Identity{ClusterID: "test", NodeID: 1}})
			if err != nil {
				t.Fatal(err)
			}
			n := bareNode(log)
			n.logWriter = newLogWriter(n)
			go n.logWriter.run()
			defer func() {
				n.logWriter.close()
				if err := log.Close(); err != nil {
					t.Error(err)
				}
			}()
			fs.Inject(crashfs.Fault{Ops: crashfs.OpWrite, Times: -1, Do: crashfs.Effect{Err: crashfs.ErrIO}})
			if err := write(n); !errors.Is(err, crashfs.ErrIO) {
				t.Errorf("written with %v, want the disk's error", err)
			}
			select {
			case <-n.Done():
			case <-time.After(patience):
				t.Fatal("the node goes on with a poisoned log")
			}
			if err := n.Err(); !errors.Is(err, wal.ErrPoisoned) {
				t.Errorf("the node has failed with %v, want ErrPoisoned", err)
			}
		})
	}
}

// The log syncs by itself when nothing is appended any more. If that fails the node has to stop as well.
func TestLogThatFailsAtRestStopsTheNode(t *testing.T) {
	t.Parallel()
	fs := crashfs.NewMem()
	log, err := wal.Open(wal.Options{FS: fs, Dir: "wal", SegmentBytes: 1 << 20,
		Identity: wal.Identity{ClusterID: "test", NodeID: 1}})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	n := bareNode(log)
	n.checkLog()
	if err := n.Err(); err != nil {
		t.Fatalf("a good log has stopped the node: %v", err)
	}
	fs.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Times: -1, Do: crashfs.Effect{Err: crashfs.ErrIO}})
	if err := log.Append([]wal.Update{{Group: 1, State: &wal.State{Term: 1}}}, true); err == nil {
		t.Fatal("the disk has taken the append")
	}
	n.checkLog()
	if err := n.Err(); !errors.Is(err, wal.ErrPoisoned) {
		t.Errorf("the node has failed with %v, want ErrPoisoned", err)
	}
}

// What waits in the Ready channel when a node learns that its log has lost its end may be a vote, or an acknowledgement, that it
// must not give.
func TestNothingIsAcknowledgedAfterAFailure(t *testing.T) {
	t.Parallel()
	log, err := wal.Open(wal.Options{FS: crashfs.NewMem(), Dir: "wal", SegmentBytes: 1 << 20,
		Identity: wal.Identity{ClusterID: "test", NodeID: 1}})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	n := bareNode(log)
	n.logWriter = newLogWriter(n)
	go n.logWriter.run()
	n.fail(errors.New("the log has lost its tail"))
	d := drive.NewDriver(&drive.Group{ID: 1, Node: n.drive}, drive.NewLoop(n.drive, 8, nil))
	ended := make(chan struct{})
	n.logWriter.appends <- drive.AppendRequest{Driver: d, Append: &replica.Append{State: &pb.HardState{Term: new(uint64(7))}, Sync: true}}
	n.logWriter.appends <- drive.AppendRequest{Driver: d, OnFinal: func() { close(ended) }}
	<-ended
	n.logWriter.close()
	if state := log.Group(1).State(); state != (wal.State{}) {
		t.Errorf("the log has %+v", state)
	}
}
