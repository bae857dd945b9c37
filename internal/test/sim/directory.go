package sim

import (
	"errors"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/generation"
	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/wal"
)

// directory is a data directory with the log of one replica, and what the invariants know about it.
type directory struct {
	replicaID, incarnation uint64 // the member ID and 0 until a process has opened the log
	uuid                   string // "" until the log belongs to a cluster
	metadata               []byte // of the log
	isLegacy               bool   // a release up to 0.3 has created it
	hasRetiredLog          bool

	disk   *crashfs.Mem
	files  *recorder              // around disk
	snaps  *snapStore             // the snapshots that are durable
	states map[uint64]*savedState // by group, as of their last commits

	misread  bool   // its disk has returned wrong data, so groups may stop
	spoiled  bool   // a bit of its disk was flipped once
	emptied  bool   // its log was reset to empty, while the states still name this replica
	returned bool   // it was unmounted for a while, and the cluster may have gone on without it
	weak     []bool // by group: it may lack what it has acknowledged
	bare     []bool // by group: it has lost the snapshots that precede its log
	// heardUntil is until when a second machine runs with the directory while it is unmounted here. That
	// machine only keeps its connections open.
	heardUntil int64

	evicted   []bool      // by group: its data was deleted, and the group has not started since
	stoppedAt []stopPoint // by group

	// After the disk was rolled back: see setBack.
	versions  []uint64    // of the memberships at that time; nil once the host may start again
	forgotten []indexTerm // by group: the last entry and the term that it may have forgotten
	awaited   []indexTerm // by group: a leader's entry that covers everything forgotten

	// promised is, for each group, what the log has confirmed as durable by returning from a synced
	// append.
	promised map[uint64]*logView
	// owed is what the log had promised before it was damaged. It is kept until the group starts again.
	owed map[uint64]*debt
	// inFlight is the append that was under way when the process died.
	inFlight []drive.AppendRequest
	mending  []uint64 // groups whose holes were being filled; they may be filled even if that failed
}

// newDirectory makes an empty directory.
func (h *host) newDirectory() *directory {
	w, n := h.w, h.w.plan.config.groups+1
	d := &directory{replicaID: h.id, disk: crashfs.NewMem(), snaps: newSnapStore(),
		states: map[uint64]*savedState{}, promised: map[uint64]*logView{}, owed: map[uint64]*debt{},
		evicted: make([]bool, n), stoppedAt: make([]stopPoint, n),
		weak: make([]bool, n), bare: make([]bool, n), forgotten: make([]indexTerm, n), awaited: make([]indexTerm, n)}
	d.files = &recorder{FS: d.disk, lies: w.is(skipSync), dirLies: w.is(skipDirSync)}
	d.weaken() // until its log is open, or its groups have started
	return d
}

// mount gives the host another directory.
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

// weaken records that the log may lack entries that it has acknowledged, until its groups have started
// with a complete log.
func (d *directory) weaken() {
	for i := range d.weak {
		d.weak[i] = i > 0
	}
}

func (d *directory) isWeak() bool { return slices.Contains(d.weak, true) }

// hasPromised reports whether the log has, or had, anything.
func (d *directory) hasPromised() bool {
	for _, v := range d.promised {
		if v.last() > 0 || v.state != (wal.State{}) {
			return true
		}
	}
	return len(d.owed) > 0 || len(d.inFlight) > 0 || d.spoiled || d.misread ||
		slices.ContainsFunc(d.forgotten, func(at indexTerm) bool { return at != indexTerm{} })
}

// hasLost reports whether the directory does not have the log of a replica.
func (d *directory) hasLost(id uint64) bool { return d.replicaID != id || d.uuid == "" }

// hasProposed reports whether the log has taken part in a bootstrap, so that the cluster may count on it.
func (h *host) hasProposed() bool { return h.isInitialReplica() && h.metadata != nil }

// createLog creates the log of a directory that no process uses.
func (h *host) createLog(d *directory, cluster string, updates ...wal.Update) {
	log, err := wal.Open(wal.Options{FS: d.disk, Dir: walDir, Inline: true, SegmentBytes: h.w.plan.config.segmentBytes, Metadata: d.metadata,
		Rand: randReader{h.w.rng.identity}, Identity: wal.Identity{ClusterID: cluster, NodeID: d.replicaID, Incarnation: d.incarnation}})
	if err == nil {
		err = errors.Join(log.Append(updates, true), log.Close())
	}
	if err != nil {
		h.w.violated("recovery", "a new log is not created: %v", err)
	}
}

// initialStates returns the updates that start all groups at an index, in the term of the same number.
func (w *world) initialStates(index uint64, voters ...uint64) (updates []wal.Update) {
	for _, o := range w.oracle.groups {
		updates = append(updates, wal.Update{Group: o.id, State: &wal.State{Term: index, Commit: index},
			Mark: &wal.Mark{Index: index, Term: index, ConfState: &pb.ConfState{Voters: voters}}})
	}
	return updates
}

// dataDirectory is the directory that the host of a process has mounted, as package drive sees it.
type dataDirectory struct{ *process }

// OpenLog also checks the log against what it has promised.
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
	if !d.h.isWeak() && !d.h.misread {
		d.w.violated("durability", "node %d has lost its log without a cause", d.h.id)
	}
	d.h.note("log lost")
	d.h.weaken()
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

// Generation is always the first one: no cluster is restored or recovered.
func (d dataDirectory) Generation() (generation.ID, error) { return "", nil }
func (d dataDirectory) SetGeneration(generation.ID) error  { return nil }

// Origin is set in every other legacy directory, because only one of the earlier releases stores it.
func (d dataDirectory) Origin(uint64) string {
	if d.h.isLegacy && d.h.id%2 == 1 {
		return "origin"
	}
	return ""
}
