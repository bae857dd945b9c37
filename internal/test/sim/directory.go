package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/vfs"
	"github.com/connectraft/connect/wal"
)

// directory is a data directory with the log of one life, and what the invariants know about it.
type directory struct {
	life, incarnation uint64

	disk   *vfs.Mem
	files  *recorder              // around disk
	snaps  *snapStore             // the snapshots that are durable
	states map[uint64]*savedState // by group, as of their last commits
	ended  bool                   // it keeps the log of an earlier life

	misread  bool   // its disk has returned wrong data, so groups may stop
	spoiled  bool   // a bit of its disk was flipped once
	emptied  bool   // its log was reset to empty, while the states still name this life
	returned bool   // it was unmounted for a while, and the cluster may have gone on without it
	weak     []bool // by group: it may lack what it has acknowledged
	bare     []bool // by group: it has lost the snapshots that precede its log
	// heardUntil is until when a second machine runs with the directory while it is unmounted here. That
	// machine only keeps its connections open.
	heardUntil int64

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
	inFlight []drive.Ready
	mending  []uint64 // groups whose holes were being filled; they may be filled even if that failed
}

// newDirectory makes an empty directory, in which a life will make its log.
func (h *host) newDirectory(life uint64) *directory {
	w, n := h.w, h.w.plan.config.groups+1
	d := &directory{life: life, incarnation: w.rng.identity.Uint64() | 1, disk: vfs.NewMem(), snaps: newSnapStore(),
		states: map[uint64]*savedState{}, promised: map[uint64]*logView{}, owed: map[uint64]*debt{},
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
		if h.hasPromised() && !slices.Contains(h.former, h.life) {
			h.former = append(h.former, h.life)
		}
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

// hasLost reports whether the present directory may lack something that this life of the host has
// promised.
func (h *host) hasLost(life uint64) bool { return h.life != life || slices.Contains(h.former, life) }

// isInDoubt reports whether the cluster may refuse the present life, or go on with another one, although
// its log is intact.
func (h *host) isInDoubt() bool {
	if m, _ := h.w.oracle.groups[0].now().membership.Member(h.life); m.Incarnation != 0 && m.Incarnation != h.incarnation {
		return true
	}
	if !h.returned && (replicaid.IsRandom(h.life) || len(h.former) == 0) {
		return false
	}
	for _, o := range h.w.oracle.groups {
		for _, s := range o.possible() {
			if len(drive.OtherLives(s, h.life)) > 0 {
				return true
			}
		}
	}
	return false
}

// openStorage opens the log, or one in memory that stands in for it (node/storage.go).
func (p *process) openStorage() (*wal.Log, error) {
	h := p.h
	log, err := p.openLog(h.ended || len(h.snaps.all) > 0 || len(h.states) > 0)
	if err == nil && replicaid.IsRandom(h.life) && len(log.Groups()) == 0 && len(h.snaps.all) == 0 && !h.ended {
		h.note("life forgotten")
		p.w.stats.reached.add(lifeForgotten, true)
		h.mount(h.newDirectory(h.id))
		log, err = p.openLog(false)
	}
	damage, isDamage := errors.AsType[*wal.DamageError](err)
	if p.lostLog = (errors.Is(err, wal.ErrMissing) || isDamage && damage.Group == 0) && h.hasPeers(); !p.lostLog {
		return log, err
	}
	if !h.isWeak() && !h.misread {
		p.w.violated("durability", "node %d has lost its log without a cause: %v", h.id, err)
	}
	h.note("log lost")
	h.weaken()
	p.w.stats.reached.add(logUnreadable, true)
	return wal.Open(wal.Options{FS: vfs.NewMem(), Dir: walDir, SegmentBytes: 4 << 10, Inline: true,
		Rand: randReader{p.w.rng.identity}, Identity: wal.Identity{ClusterID: h.cluster(), NodeID: h.id}})
}

// openLog opens the log of the directory, and checks it against what it has promised.
func (p *process) openLog(existing bool) (*wal.Log, error) {
	h, c := p.h, &p.w.plan.config
	log, err := wal.Open(wal.Options{
		FS:            h.files,
		Dir:           walDir,
		Identity:      wal.Identity{ClusterID: h.cluster(), NodeID: h.life, Incarnation: h.incarnation},
		Rand:          randReader{p.w.rng.identity},
		SegmentBytes:  c.segmentBytes,
		CacheBytes:    c.cacheBytes,
		Repair:        h.hasPeers(),
		KeepIfEndLost: true,
		Existing:      existing,
		Snapshots:     h.snaps.intact,
		Inline:        true,
		Now:           func() time.Time { return time.Unix(0, h.local()) },
		Logger:        p.w.logger(h.id, 0),
	})
	if err == nil {
		h.checkRecovered(log)
	}
	return log, err
}
