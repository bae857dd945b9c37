package shards

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/wal"
)

// evictionHost is a fake host for replica 1, an initial voter of shard 2. It records the start, stop and delete calls from Replicas.
type evictionHost struct {
	*fake
	shards     *Replicas
	driver     *drive.Driver
	operations []string
	err        error // the result of StartShard and DeleteShard
	random     uint64
}

func newEvictionHost(t *testing.T) *evictionHost {
	f, first := newFake(t, 1, 2, 3)
	first.CaughtUp.Store(true)
	h := &evictionHost{fake: f}
	catalog, err := new(apply.Catalog).After(apply.BootstrapShards([][]uint64{{1, 2, 3}}, map[uint64]string{1: "", 2: "", 3: ""}))
	h.must(err)
	h.node.SetCatalog(catalog)
	h.node.Shards.Count, h.node.Process = 1, h
	h.shards = newReplicas(h.node, h)
	h.setMap(5, 2, 3, 4)
	return h
}

func (h *evictionHost) Contents() drive.Contents { return drive.Contents{} }
func (h *evictionHost) Random() uint64           { h.random++; return h.random }

func (h *evictionHost) Group(id uint64) *drive.Group {
	if id == apply.FirstGroup {
		return h.group
	}
	return h.driver.Group
}

func (h *evictionHost) StartShard(created apply.CreatedGroup, done func(error)) {
	h.operations = append(h.operations, "start")
	h.driver = h.newDriver(1, 2, 3)
	h.driver.ID, h.driver.CreatedAtRuntime = created.ID, true
	if h.err == nil {
		_, err := h.driver.Start()
		h.must(err)
	}
	done(h.err)
}

func (h *evictionHost) StopShard(_ uint64, done func(error)) {
	h.operations = append(h.operations, "stop")
	h.driver.HaltForEviction()
	done(nil)
}

func (h *evictionHost) DeleteShard(_ uint64, done func(error)) {
	h.operations = append(h.operations, "delete")
	done(h.err)
}

func (h *evictionHost) setMap(version uint64, voters ...uint64) {
	h.node.SetShardMap(&placement.Map{Shards: map[uint64]placement.Shard{2: {Group: 2, Version: version, Voters: voters}}})
}

func (h *evictionHost) checkID() uint64 { return h.shards.replicas[0].check.Load().id }

func (h *evictionHost) respond(id, version uint64, conf *pb.ConfState, peers ...uint64) {
	header := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, id), version)
	payload, err := proto.MarshalOptions{}.MarshalAppend(header, conf)
	h.must(err)
	for _, peer := range peers {
		h.must(h.shards.HandleFrame(2, peer, drive.KindMembership, payload))
	}
}

var afterRemoval = &pb.ConfState{Voters: []uint64{2, 3, 4}}

// confirm responds to the current removal check from a quorum, with a membership that excludes this replica.
func (h *evictionHost) confirm() { h.respond(h.checkID(), 5, afterRemoval, 2, 3) }

// expect calls Step until it makes no progress, and checks the operations recorded since the previous expect.
func (h *evictionHost) expect(operations ...string) {
	h.t.Helper()
	for h.shards.Step() {
	}
	if !slices.Equal(h.operations, operations) {
		h.t.Fatalf("got operations %v, want %v", h.operations, operations)
	}
	h.operations = nil
}

// crash simulates a power failure and a restart.
func (h *evictionHost) crash() {
	h.disk = h.disk.Crash(1)
	log := h.openLog()
	metadata, _ := log.Metadata()
	record, err := clusterid.Decode(metadata, "")
	h.must(err)
	h.node.SetLog(log, clusterid.Derive("test", ""), record)
	h.shards, h.operations = newReplicas(h.node, h), nil
}

// expectSnapshotRequest adds the replica again, and checks that it waits for a snapshot that includes this change.
func (h *evictionHost) expectSnapshotRequest() {
	h.t.Helper()
	h.setMap(9, 1, 2, 3)
	h.expect("start")
	deferred := drive.NewDeferredStart(h.driver)
	_, err := deferred.Step()
	if err != nil || h.driver.Started.Load() || deferred.WantedIndex() != 9 || !h.node.HasTombstone(2) {
		h.t.Fatalf("Started = %t, WantedIndex = %d, error = %v; want false, 9, nil and a tombstone",
			h.driver.Started.Load(), deferred.WantedIndex(), err)
	}
}

func TestUnconfirmedEvictionRestartsReplica(t *testing.T) {
	for name, respond := range map[string]func(h *evictionHost, id uint64){
		"no quorum":      func(h *evictionHost, id uint64) { h.respond(id, 5, afterRemoval, 2, 7) },
		"stale check ID": func(h *evictionHost, id uint64) { h.respond(id-1, 5, afterRemoval, 2, 3) },
		"different versions": func(h *evictionHost, id uint64) {
			h.respond(id, 5, afterRemoval, 2, 3)
			h.respond(id, 8, afterRemoval, 4)
		},
		"joint configuration": func(h *evictionHost, id uint64) {
			h.respond(id, 7, &pb.ConfState{Voters: []uint64{2, 3, 5}, VotersOutgoing: []uint64{2, 3, 4}}, 2, 3)
		},
		"added again": func(h *evictionHost, id uint64) {
			h.respond(id, 6, &pb.ConfState{Voters: []uint64{2, 3, 4}, Learners: []uint64{1}}, 2, 3)
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newEvictionHost(t)
			h.expect("start")
			h.confirm()
			h.expect("stop")
			if err := h.driver.Check(&drive.Call{}, true); !errors.Is(err, drive.ErrRemoved) {
				t.Errorf("got %v from a stopped replica, want ErrRemoved", err)
			}
			respond(h, h.checkID())
			h.shards.Step()
			h.tick(removalCheckTimeouts * h.node.ElectionTicks)
			h.expect("start")
			respond(h, h.checkID()) // the same responses must not confirm the check that precedes the stop either
			h.expect()
		})
	}
}

func TestEvictionResumesAfterCrash(t *testing.T) {
	for steps := 1; steps <= 4; steps++ {
		t.Run(fmt.Sprint(steps), func(t *testing.T) {
			h := newEvictionHost(t)
			h.expect("start")
			state := wal.State{Term: 3, Vote: 2, Commit: 2}
			entries := []*pb.Entry{{Index: new(uint64(2)), Term: &state.Term}, {Index: new(uint64(3)), Term: &state.Term}}
			h.must(h.Append(wal.Update{Group: 2, State: &state, Entries: entries}))
			h.confirm()
			h.expect("stop")
			h.confirm()
			for range steps {
				h.shards.Step()
			}
			h.crash()
			h.expect("delete")
			if log := h.node.WAL().Group(2); log.State() != state || log.FirstIndex() != 3 || log.LastIndex() != 3 {
				t.Errorf("got state %v and entries %d to %d, want %v and entry 3", log.State(), log.FirstIndex(), log.LastIndex(), state)
			}
			if !h.node.HasTombstone(2) {
				t.Error("HasTombstone(2) = false after the eviction, want true")
			}
			h.expectSnapshotRequest()
		})
	}
}

func TestEvictionOfReplicaThatNeverStarted(t *testing.T) {
	h := newEvictionHost(t)
	h.err = errors.New("injected")
	h.expect("start")
	h.confirm()
	h.expect("delete")
	h.err = nil
	h.tick(retryTicks)
	h.expect("delete")
	h.expectSnapshotRequest()
	if !h.driver.HasEmptyLog() {
		t.Error("HasEmptyLog() = false, want true: a replica with a tombstone must not bootstrap")
	}
}

func TestOnlyReplicaThatNeverStartedIsRetried(t *testing.T) {
	for hasStarted, want := range map[bool][]string{true: nil, false: {"stop", "start"}} {
		h := newEvictionHost(t)
		h.setMap(5, 1, 2, 3)
		h.expect("start")
		h.driver.Started.Store(hasStarted)
		h.driver.Fail(errors.New("injected"))
		h.expect()
		h.tick(retryTicks)
		h.expect(want...)
	}
}
