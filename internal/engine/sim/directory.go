package sim

import (
	"errors"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// directory is the data directory of one replica, with the bookkeeping that the invariants need.
type directory struct {
	replicaID, incarnation uint64 // the member ID and 0 until a process has opened the log
	uuid                   string // "" until the log belongs to a cluster
	metadata               []byte
	isLegacy               bool // created by release 0.3 or earlier
	hasRetiredLog          bool

	disk   *crashfs.Mem
	files  *recorder              // wraps disk
	snaps  *snapStore             // durable snapshots only
	states map[uint64]*savedState // by group, as of their last commits

	misread       bool   // a read has returned wrong data, so groups may stop
	hadBitFlip    bool   // a bit on the disk was flipped at some time
	emptied       bool   // the log was emptied, but the on-disk states still list this replica
	returned      bool   // the directory was unmounted temporarily, so the replica may have been replaced
	degraded      []bool // by group: acknowledged writes may be missing
	lacksSnapshot []bool // by group: the snapshots that precede the log are lost
	// heardUntil is the time until which a second machine uses the directory while it is unmounted here. That machine only keeps its
	// connections open.
	heardUntil int64

	evicted   []bool      // by group: its data was deleted, and the group has not started since
	stoppedAt []stopPoint // by group

	// These fields are set by rollBack.
	versions       []uint64    // membership versions at the time of the copy; nil once the host may restart
	beforeRollback []indexTerm // by group: the last index and the term before the rollback
	awaited        []indexTerm // by group: a leader's entry that covers all lost entries

	// promised holds, for each group, the state that the log has acknowledged as durable.
	promised map[uint64]*logView
	// required holds the acknowledged state from before a corruption, until the group restarts.
	required map[uint64]*ackedState
	// inFlight is the append that was in progress when the process crashed.
	inFlight  []drive.AppendRequest
	repairing []uint64 // groups under repair; a failed repair may still have taken effect
}

func (h *host) newDirectory() *directory {
	w, n := h.w, h.w.plan.config.groups+1
	d := &directory{replicaID: h.id, disk: crashfs.NewMem(), snaps: newSnapStore(),
		states: map[uint64]*savedState{}, promised: map[uint64]*logView{}, required: map[uint64]*ackedState{},
		evicted: make([]bool, n), stoppedAt: make([]stopPoint, n),
		degraded: make([]bool, n), lacksSnapshot: make([]bool, n), beforeRollback: make([]indexTerm, n), awaited: make([]indexTerm, n)}
	d.files = &recorder{FS: d.disk, lies: w.is(skipSync), dirLies: w.is(skipDirSync)}
	d.markDegraded() // until its log is open, or its groups have started
	return d
}

// mount replaces the host's directory.
func (h *host) mount(d *directory) {
	if h.directory != nil {
		h.disarmAll()
		h.giveRoom()
		h.hasLostLog = h.hasLostLog || h.hasPromised() || h.hasProposed()
	}
	if h.directory = d; !d.returned {
		h.watch()
	}
}

// markDegraded records that the log may lack entries that it has acknowledged, until its groups have started
// with a complete log.
func (d *directory) markDegraded() {
	for i := range d.degraded {
		d.degraded[i] = i > 0
	}
}

func (d *directory) isDegraded() bool { return slices.Contains(d.degraded, true) }

// hasPromised reports whether the log has ever stored Raft state.
func (d *directory) hasPromised() bool {
	for _, v := range d.promised {
		if v.last() > 0 || v.state != (wal.State{}) {
			return true
		}
	}
	return len(d.required) > 0 || len(d.inFlight) > 0 || d.hadBitFlip || d.misread ||
		slices.ContainsFunc(d.beforeRollback, func(at indexTerm) bool { return at != indexTerm{} })
}

// hasLost reports whether the directory lacks the log of the given replica.
func (d *directory) hasLost(id uint64) bool { return d.replicaID != id || d.uuid == "" }

// hasProposed reports whether the log has taken part in a bootstrap, so that the cluster may depend on it.
func (h *host) hasProposed() bool { return h.isInitialReplica() && h.metadata != nil }

// createLog creates the log of a directory that no process uses.
func (h *host) createLog(d *directory, cluster string, updates ...wal.Update) {
	log, err := wal.Open(wal.Options{FS: d.disk, Dir: walDir, Inline: true, SegmentBytes: h.w.plan.config.segmentBytes, Metadata: d.metadata,
		Rand: randReader{h.w.rng.identity}, Identity: wal.Identity{ClusterID: cluster, NodeID: d.replicaID, Incarnation: d.incarnation}})
	if err == nil {
		err = errors.Join(log.Append(updates, true), log.Close())
	}
	if err != nil {
		h.w.violated("recovery", "creating a log: %v", err)
	}
}

// initialStates returns the updates that initialize all groups, with index as both the index and the term.
func (w *world) initialStates(index uint64, voters ...uint64) (updates []wal.Update) {
	for _, o := range w.oracle.groups {
		updates = append(updates, wal.Update{Group: o.id, State: &wal.State{Term: index, Commit: index},
			Mark: &wal.Mark{Index: index, Term: index, ConfState: &pb.ConfState{Voters: voters}}})
	}
	return updates
}

// dataDirectory implements rejoin.Directory on the host's mounted directory.
type dataDirectory struct{ *process }

// OpenLog also checks that the log contains all acknowledged writes.
func (d dataDirectory) OpenLog(o wal.Options) (log *wal.Log, err error) {
	h, c := d.h, &d.w.plan.config
	o.FS, o.Dir, o.Rand, o.Logger = h.files, walDir, randReader{d.w.rng.identity}, d.node.Logger
	o.SegmentBytes, o.CacheBytes, o.Snapshots = c.segmentBytes, c.cacheBytes, h.snaps.intact
	o.KeepIfEndLost, o.Inline = true, true
	o.Now = func() time.Time { return time.Unix(0, h.local()) }
	err = d.mayCrash(func() error {
		log, err = wal.Open(o)
		return err
	})
	if err != nil {
		return nil, err
	}
	if h.incarnation == 0 {
		h.replicaID, h.incarnation = log.Identity().NodeID, log.Identity().Incarnation
	}
	h.checkRecovered(log)
	return log, nil
}

func (d dataDirectory) OpenPlaceholder(owner wal.Identity) (*wal.Log, error) {
	if !d.h.isDegraded() && !d.h.misread {
		d.w.violated("durability", "node %d lost its log without an injected fault", d.h.id)
	}
	d.h.note("log lost")
	d.h.markDegraded()
	d.w.stats.reached.add(logUnreadable, true)
	return wal.Open(wal.Options{FS: new(vfs.Scratch), Dir: walDir, SegmentBytes: 4 << 10, Inline: true,
		Rand: randReader{d.w.rng.identity}, Identity: owner})
}

func (d dataDirectory) Contents() drive.Contents {
	c := drive.Contents{States: slices.Sorted(maps.Keys(d.h.states)), HasRetiredLog: d.h.hasRetiredLog}
	for _, s := range d.h.snaps.all {
		c.Snapshots = union(c.Snapshots, []uint64{s.Group})
	}
	return c
}

func (d dataDirectory) RetireLog() error { return d.removeLog(true) }
func (d dataDirectory) DeleteLog() error { return d.removeLog(false) }

func (d dataDirectory) removeLog(isKept bool) error {
	d.checkRemoval(isKept)
	d.h.note("log removed", boolWord(isKept))
	d.w.stats.reached.add(logRetired, isKept)
	d.w.stats.reached.add(logDeleted, !isKept)
	return d.mayCrash(func() error {
		next := d.h.newDirectory()
		next.snaps, next.states, next.hasRetiredLog = d.h.snaps, d.h.states, isKept
		d.h.mount(next)
		return nil
	})
}

func (d dataDirectory) RetireSnapshots() error {
	return d.mayCrash(func() error {
		d.h.snaps, d.h.states = newSnapStore(), map[uint64]*savedState{}
		return nil
	})
}

// Generation returns the initial generation, because simulated clusters are never restored or recovered.
func (d dataDirectory) Generation() (generation.ID, error) { return "", nil }
func (d dataDirectory) SetGeneration(generation.ID) error  { return nil }

// Origin returns a value only for legacy directories with an odd host ID, because only one of the earlier releases stores an origin.
func (d dataDirectory) Origin(uint64) string {
	if d.h.isLegacy && d.h.id%2 == 1 {
		return "origin"
	}
	return ""
}
