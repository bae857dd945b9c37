package drive

// lagMax is how many entries a member may lack to be handed the leadership for the sake of a snapshot.
const lagMax = 1000

// makeWay hands the leadership of a member over that is to write a snapshot, or is doing so, once no other one comes first.
func (d *Driver) makeWay(now int64) {
	c, timeout := &d.cutting, int64(d.Node.ElectionTicks)
	if c.handed != 0 && now-c.handed < retryTimeouts*timeout {
		return // it has failed: others may have their turns meanwhile
	}
	p := d.permits()
	if d.standstill.phase.Load() == cutWanted && !d.comesNow(p, now) {
		return
	}
	to := d.core.HandOverTo(func(id uint64) uint64 { return d.successorRank(p, id, now) })
	if to == 0 {
		return
	}
	delete(p.asks, d.Node.ID())
	c.handed, c.answered = now, now
	d.Log.Info("a snapshot is due, and nothing is applied while it is written: handing the leadership over", "to", to)
}

// comesNow reports whether it is the turn of the leader itself.
func (d *Driver) comesNow(p *permits, now int64) bool {
	c, self, since := &d.cutting, d.Node.ID(), d.standstill.newest.Load()
	p.asks[self] = ask{now, since}
	d.tellOthers(cutAsks) // their answers tell how long it takes, and which snapshots they have
	if p.comesFirst(self, since, now, int64(d.Node.ElectionTicks)) {
		c.answered = now
		return false
	}
	if now-c.wanted < 2 {
		return false // the others have not answered
	}
	if c.asked || d.standstill.lasts.Load() != 0 && !d.standstill.called.Load() {
		return true
	}
	// What a peer needs that joins, the next leader has then.
	for _, id := range OtherVoters(d.core.Members(), self) {
		if d.successorRank(p, id, now) != 0 {
			c.asked, c.answered = true, now
			c.wanted = now // gives the other one time to ask
			d.tellCut(id, cutFirst, 0)
			return false
		}
	}
	return true
}

// successorRank ranks the members that can lead while this one writes a snapshot; 0 = a member cannot.
func (d *Driver) successorRank(p *permits, id uint64, now int64) uint64 {
	last, answers := d.cutting.others[id]
	reached, _ := d.core.Reached(id)
	if !answers || now < p.until[id] || !d.Node.Peers.Alive(id) || reached+lagMax < d.Commit.Load() {
		return 0
	}
	return last + 1
}
