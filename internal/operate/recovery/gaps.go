package recovery

import (
	"fmt"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/diskstate"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/wal"
)

// skipGaps makes the entries after a gap in the log readable, if a snapshot or the on-disk state contains the missing ones. The
// group still counts as corrupt, because its node cannot start before the recovery has compacted the log on disk too.
func (r *reader) skipGaps() {
	for _, end := range r.stateEnds() {
		if private.Of(r.log).SkipGaps(end) {
			r.skipTo = &end
		}
	}
	if r.skipTo == nil {
		return
	}

	r.Corruption += fmt.Sprintf("; a snapshot or the on-disk state replaces the entries up to %d", r.skipTo.Index)
	rest := r.log.Corruption()
	isEndKnown := !rest.OpenEnd && rest.Rejoined == 0
	r.hasAllEntries = isEndKnown && rest.Floor <= r.log.LastIndex()
}

// repeatSkip applies the result of skipGaps to the group's log, after that has been opened again.
func (g *Group) repeatSkip(log *wal.Group) {
	if g.skipTo != nil {
		private.Of(log).SkipGaps(*g.skipTo)
	}
}

// stateEnds returns the positions of the intact snapshots and of the on-disk state. It omits a state that cannot be read, which
// findBase reports.
func (r *reader) stateEnds() []wal.Mark {
	ends := r.store.Ends(r.group)
	records, err := readRecords(diskstate.Locate(r.dir, r.group, r.log.Mark().Index))
	if err != nil || len(records) == 0 {
		return ends
	}
	if at, _, err := apply.PositionOf(records); err == nil {
		ends = append(ends, wal.Mark{Index: at.Index, Term: at.Term})
	}
	return ends
}
