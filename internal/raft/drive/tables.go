package drive

func (a *Applier) publishTableBytes() {
	sessions, keys := a.state.TableBytes()
	a.sessionBytes.Store(sessions)
	a.keyBytes.Store(keys)
}

// TableBytes returns the approximate memory of the sessions and of the idempotency keys, summed over the replicas on this node.
// Any goroutine may call it.
func (n *Node) TableBytes() (sessions, keys int64) {
	n.Process.Each(func(g *Group) {
		sessions += g.Applier.sessionBytes.Load()
		keys += g.Applier.keyBytes.Load()
	})
	return sessions, keys
}
