package drive

// CheckTerm returns a NotLeaderError unless this node is the leader of term. Term 0 always passes.
//
// Leadership may end at any moment, so the check only rejects a request early. The event loop must compare the terms again before
// it appends an entry.
func (g *Group) CheckTerm(term uint64) error {
	if term == 0 {
		return nil
	}
	if !g.IsLeader() || g.Term.Load() != term {
		return &NotLeaderError{Leader: g.Leader.Load()}
	}
	return nil
}
