package drive

// rounds makes the leaders of a busy event loop propose together, so that their entries share fsyncs and network writes. A
// single leader delays its next entry until its previous entry is applied (see pace in package replica). In a busy loop, all
// leaders wait for all entries of the previous round.
//
// Rounds only delay proposals, so they do not affect safety. Every Flush ends the round, so it lasts at most busyDelay. A round
// does not wait for a group that is usually slow, or whose earlier entries are not applied yet. A stalled group therefore delays
// the others only once.
type rounds struct {
	// current lists the groups that the current round waits for, and next the groups that have commands for the next round.
	current, next []*Driver
	// starting is true while the groups of a new round propose.
	starting bool
}

// joinNextRound registers a group whose core is holding commands.
func (l *Loop) joinNextRound(d *Driver) {
	if !d.isInNextRound {
		d.isInNextRound = true
		l.rounds.next = append(l.rounds.next, d)
		l.scheduleFlush(d)
	}
}

// advanceRound starts the next round if the entries of the current round are applied.
func (l *Loop) advanceRound() {
	r := &l.rounds
	for ; len(r.current) > 0; r.current = r.current[1:] {
		if core := r.current[0].core; core != nil && core.IsPaced() {
			return
		}
	}
	groups := r.next
	r.current, r.next, r.starting = groups[:0], nil, true
	for _, d := range groups {
		d.isInNextRound = false
		if d.core == nil || d.Failure() != nil {
			continue
		}
		if d.core.AppliedUpTo() == d.core.Status().LastIndex {
			r.current = append(r.current, d)
		}
		d.proposeHeld()
	}
	r.starting = false
}

// proposeHeld proposes the commands that were held for this round.
func (d *Driver) proposeHeld() {
	defer d.recover()
	d.processReady()
}
