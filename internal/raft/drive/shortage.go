package drive

import "errors"

// Shortage says how short a node is of disk space for its snapshots and its log. Package node measures it (node/space.go).
// Each level includes the measures of the lower ones.
type Shortage int32

// The levels.
const (
	NoShortage Shortage = iota
	// Tight: a group keeps one snapshot, and only the log after it.
	Tight
	// OnlySmall: leaders refuse commands above SmallCommandBytes, and the log is not kept for peers or backups that lag.
	OnlySmall
	// NoCommands: leaders refuse all commands for the state machine.
	NoCommands
)

// SmallCommandBytes is the size up to which a command is accepted at OnlySmall. The node cannot tell which commands delete
// data, but those that do are small.
const SmallCommandBytes = 1 << 10

// ErrSnapshotFits is returned by the Commit of a SnapshotWriter that has only counted the bytes, and found room for them. The
// apply stage then takes the snapshot again.
var ErrSnapshotFits = errors.New("node: the snapshot was measured, and fits")

// Shortage returns the present level.
func (d *Disk) Shortage() Shortage { return Shortage(d.shortage.Load()) }

// SetShortage sets the level.
func (d *Disk) SetShortage(s Shortage) { d.shortage.Store(int32(s)) }

// refusesCommand reports whether a leader refuses c for lack of space. System commands pass a shortage: a client needs a
// session to delete data, and the removal of a group frees space.
func (d *Disk) refusesCommand(c *Call) bool {
	s := d.Shortage()
	return d.logIsFull() || !c.System && (s == NoCommands || s == OnlySmall && len(c.Payload) > SmallCommandBytes)
}

// Shed removes what the group keeps only as a precaution: the snapshots before the one at index, and the log up to there. The
// caller has verified that snapshot. A group with a state on disk truncates its log up to its last commit instead.
func (g *Group) Shed(index uint64) { g.Env.Apply(Task{shed: &index}) }

func (a *Applier) shed(index uint64) {
	g, s := a.group, &a.group.Snapshots
	switch {
	case g.State != nil:
		a.commits.tail = a.commits.index.Load()
		a.trimTo(a.commits.tail)
	case index == s.index() && !s.stale.Load():
		s.oldest.Store(index)
		g.removeUnneeded()
	}
}
