package wal

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// tip is the state that a group will have once the staged frames are published. It is valid for one round, that
// is one call that writes.
type tip struct {
	round uint64
	// sequence is that of the group's last frame in the attempt to write with the number attempt.
	attempt, sequence uint64

	state      State
	base, last uint64
	// visible is the last index that new entries may follow. It is below last only if there is a hole.
	visible            uint64
	baseTerm, lastTerm uint64
}

// stagedFrame is a frame that is checked but not yet written and published.
type stagedFrame struct {
	group  *Group
	header header
	source frameSource
	// mark is the one given with the update.
	mark *Mark
	// offset is where the frame was encoded to.
	offset int64
}

// resetStaged drops the frames and tips of the previous call.
func (l *Log) resetStaged() {
	clear(l.staged)
	l.staged = l.staged[:0]
	l.round++
}

// tipOf returns the group's tip of this round.
func (l *Log) tipOf(g *Group) *tip {
	t := &g.tip
	if t.round != l.round {
		*t = tip{round: l.round, sequence: g.sequence, state: g.state, base: g.mark.Index,
			baseTerm: g.mark.Term, last: g.index.last, visible: g.visible,
			lastTerm: g.termAt(g.index.last)}
	}
	return t
}

// encodingTip is tipOf, but resets the tip's sequence in each new attempt to write.
func (l *Log) encodingTip(g *Group) *tip {
	t := l.tipOf(g)
	if t.attempt != l.attempt {
		t.attempt, t.sequence = l.attempt, g.sequence
	}
	return t
}

// stagedTerm returns the term of an entry at or below t.visible, taking staged frames into account.
func (l *Log) stagedTerm(g *Group, t *tip, index uint64) uint64 {
	switch index {
	case t.last:
		return t.lastTerm
	case t.base:
		return t.baseTerm
	}
	for i := len(l.staged) - 1; i >= 0; i-- {
		f := &l.staged[i]
		if f.group == g && index >= f.header.first && index-f.header.first < uint64(len(f.source.entries)) {
			return f.source.entries[index-f.header.first].GetTerm()
		}
	}
	return g.termAt(index)
}

// stageFrame stages a frame without entries that describes the tip. The caller fills in the rest.
func (l *Log) stageFrame(g *Group, t *tip, kind frameType) *stagedFrame {
	f := stagedFrame{group: g, header: header{
		kind: kind, group: g.id, state: t.state, first: t.last + 1, priorTerm: t.lastTerm,
		base: t.base, baseTerm: t.baseTerm,
	}}
	if kind == frameAppend || kind == frameCompact {
		f.repeatFence()
	}
	l.staged = append(l.staged, f)
	return &l.staged[len(l.staged)-1]
}

// repeatFence copies the group's fence into the frame, in case damage destroys the frame that raised it.
func (f *stagedFrame) repeatFence() {
	if f.group.fenced {
		f.header.flags |= flagFence
		f.source.floor = f.group.encodeFence()
	}
}

// stageUpdate checks an update against the log and stages its frame.
func (l *Log) stageUpdate(u *Update) error {
	g := l.Group(u.Group)
	t := l.tipOf(g)
	if u.State != nil {
		if err := checkState(g.id, t.state, *u.State); err != nil {
			return err
		}
		t.state = *u.State
	}
	var conf []byte
	if u.Mark != nil {
		var err error
		if conf, err = l.stageMark(g, t, u.Mark); err != nil {
			return err
		}
	}
	first, priorTerm := t.last+1, t.lastTerm
	if len(u.Entries) > 0 {
		if err := checkEntries(g.id, t, u.Entries); err != nil {
			return err
		}
		first = u.Entries[0].GetIndex()
		priorTerm = l.stagedTerm(g, t, first-1)
	}
	f := l.stageFrame(g, t, frameAppend)
	f.header.first, f.header.priorTerm = first, priorTerm
	f.source.entries = u.Entries
	if f.mark = u.Mark; u.Mark != nil {
		f.header.flags |= flagMark
		if u.Mark.ConfState != nil {
			f.header.flags |= flagConf
			f.source.conf = conf
		}
	}
	if n := len(u.Entries); n > 0 {
		t.last, t.lastTerm = u.Entries[n-1].GetIndex(), u.Entries[n-1].GetTerm()
		t.visible = t.last
	}
	return nil
}

// checkState rejects a term that goes back and a vote that changes within its term.
func checkState(group uint64, old, next State) error {
	switch {
	case next.Term < old.Term:
		return fmt.Errorf("%w: group %d: term %d is lower than the current term %d", ErrInvalid, group, next.Term, old.Term)
	case next.Term == old.Term && old.Vote != 0 && next.Vote != old.Vote:
		return fmt.Errorf("%w: group %d: vote for %d conflicts with the vote for %d in term %d", ErrInvalid, group,
			next.Vote, old.Vote, next.Term)
	}
	return nil
}

func (l *Log) stageMark(g *Group, t *tip, m *Mark) ([]byte, error) {
	if m.Index < t.base {
		return nil, fmt.Errorf("%w: group %d: snapshot index %d is below the compacted index %d", ErrInvalid, g.id, m.Index,
			t.base)
	}
	conf, err := confBytes(m.ConfState)
	if err != nil {
		return nil, fmt.Errorf("wal: encode the membership of group %d: %w", g.id, err)
	}
	t.base, t.baseTerm = m.Index, m.Term
	t.last, t.lastTerm, t.visible = m.Index, m.Term, m.Index
	return conf, nil
}

// checkEntries returns an error if entries cannot follow the tip.
func checkEntries(group uint64, t *tip, entries []*raftpb.Entry) error {
	first := entries[0].GetIndex()
	if first <= t.base || first > t.visible+1 {
		return fmt.Errorf("%w: group %d: first entry has index %d, must be between %d and %d", ErrInvalid,
			group, first, t.base+1, t.visible+1)
	}
	for i, e := range entries {
		switch {
		case e.GetIndex() != first+uint64(i):
			return fmt.Errorf("%w: group %d: entry has index %d, expected %d", ErrInvalid, group,
				e.GetIndex(), first+uint64(i))
		case len(e.GetData()) > entryBytesMax:
			return fmt.Errorf("%w: group %d: entry %d has %d bytes, the limit is %d", ErrInvalid,
				group, e.GetIndex(), len(e.GetData()), entryBytesMax)
		case e.GetType() < 0 || e.GetType() > entryTypeMax:
			return fmt.Errorf("%w: group %d: entry %d has unsupported type %d", ErrInvalid, group,
				e.GetIndex(), e.GetType())
		}
	}
	return nil
}
