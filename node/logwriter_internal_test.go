package node

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// bareNode returns a node with only a WAL.
func bareNode(log *wal.Log) *Node {
	n := &Node{log: slog.New(slog.DiscardHandler)}
	n.failure, n.setFailure = context.WithCancelCause(context.Background())
	n.drive = &drive.Node{Logger: n.log, Process: process{n}, Peers: drive.NewPeers(1),
		Forwards: newRequests[drive.SentBatch](), Options: drive.Options{Tick: time.Second, SyncTimeout: time.Minute}}
	n.drive.SetLog(log, clusterid.Derive("test", ""), clusterid.Record{})
	return n
}

// The disk fails a write that bypasses the append queue, such as one of a starting group. There may be no later write to detect that the
// log is poisoned, so this failure must stop the node.
func TestFailedDirectLogWriteStopsNode(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*Node) error{
		"a fence": func(n *Node) error {
			return n.logWriter.do(func() error { return n.wal().Fence(1) })
		},
		"an update of a starting group": func(n *Node) error {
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
				t.Errorf("write = %v, want ErrIO", err)
			}
			select {
			case <-n.Done():
			case <-time.After(patience):
				t.Fatal("the node keeps running with a poisoned log")
			}
			if err := n.Err(); !errors.Is(err, wal.ErrPoisoned) {
				t.Errorf("Err = %v, want ErrPoisoned", err)
			}
		})
	}
}

// An idle log fsyncs in the background. A failure there must also stop the node.
func TestFailedBackgroundFsyncStopsNode(t *testing.T) {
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
		t.Fatalf("Err = %v with a healthy log, want nil", err)
	}
	fs.Inject(crashfs.Fault{Ops: crashfs.OpSyncData, Times: -1, Do: crashfs.Effect{Err: crashfs.ErrIO}})
	if err := log.Append([]wal.Update{{Group: 1, State: &wal.State{Term: 1}}}, true); err == nil {
		t.Fatal("Append succeeded, want an error")
	}
	n.checkLog()
	if err := n.Err(); !errors.Is(err, wal.ErrPoisoned) {
		t.Errorf("Err = %v, want ErrPoisoned", err)
	}
}

// Once a node detects that its log has lost its tail, it must drop queued appends. They could produce a vote or an acknowledgement.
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
		t.Errorf("stored state = %+v, want none", state)
	}
}
