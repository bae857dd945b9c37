package drive

// successorLagMax is how many entries a member may lack to be handed the leadership for the sake of a snapshot.
const successorLagMax = 1000

// transferForSnapshot hands the leadership of a member over that is to write a snapshot, or is doing so, once no other one comes first.
func (d *Driver) transferForSnapshot(now int64) {
	c, timeout := &d.permit, int64(d.Node.ElectionTicks)
	if c.transferredAt != 0 && now-c.transferredAt < retryTimeouts*timeout {
		return // it has failed: others may have their turns meanwhile
	}
	p := d.permits()
	if d.standstill.phase.Load() == phaseDue && !d.leaderIsNext(p, now) {
		return
	}
	to := d.core.HandOverTo(func(id uint64) uint64 { return d.successorRank(p, id, now) })
	if to == 0 {
		return
	}
	delete(p.waiting, d.Node.ID())
	c.transferredAt, c.answeredAt = now, now
	d.Log.Info("a snapshot is due, and nothing is applied while it is written: handing the leadership over", "to", to)
}

// leaderIsNext reports whether it is the turn of the leader itself.
func (d *Driver) leaderIsNext(p *permitTable, now int64) bool {
	c, self, since := &d.permit, d.Node.ID(), d.standstill.newest.Load()
	p.waiting[self] = waitingMember{now, since}
	d.broadcastPermitNote(permitRequest) // their answers tell how long it takes, and which snapshots they have
	if p.comesFirst(self, since, now, int64(d.Node.ElectionTicks)) {
		c.answeredAt = now
		return false
	}
	if now-c.dueAt < 2 {
		return false // the others have not answered
	}
	if c.sentGoFirst || d.standstill.duration.Load() != 0 && !d.standstill.requested.Load() {
		return true
	}
	// What a peer needs that joins, the next leader has then.
	for _, id := range OtherVoters(d.core.Members(), self) {
		if d.successorRank(p, id, now) != 0 {
			c.sentGoFirst, c.answeredAt = true, now
			c.dueAt = now // gives the other one time to ask
			d.sendPermitNote(id, permitGoFirst, 0)
			return false
		}
	}
	return true
}

// successorRank ranks the members that can lead while this one writes a snapshot; 0 = a member cannot.
func (d *Driver) successorRank(p *permitTable, id uint64, now int64) uint64 {
	last, answers := d.permit.newestOf[id]
	reached, _ := d.core.Reached(id)
	if !answers || now < p.expiresAt[id] || !d.Node.Peers.Alive(id) || reached+successorLagMax < d.Commit.Load() {
		return 0
	}
	return last + 1
}
