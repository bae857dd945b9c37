package drive

import "github.com/connectraft/connect/internal/engine/slow"

// AnnounceStop makes the peers stop transferring leadership to this node, until withdraw is called. Otherwise nodes that stop
// together would pass their leaderships around. Any goroutine may call it.
func (n *Node) AnnounceStop() (withdraw func()) {
	add := func(delta int32) {
		n.stopAnnouncements.Add(delta)
		if !n.Failed.Load() {
			n.SendHeartbeat(n.Network.Peers()...) // without waiting for the next tick
		}
	}
	add(1)
	return func() { add(-1) }
}

// heartbeatReport returns the report for a node heartbeat, or nil.
func (n *Node) heartbeatReport() *slow.Report {
	report := n.Report.Load()
	if n.stopAnnouncements.Load() == 0 {
		return report
	}
	var stopping slow.Report
	if report != nil {
		stopping = *report
	}
	stopping.Stopping, stopping.Avoids = true, true
	return &stopping
}

// isStopping reports whether a peer's last node heartbeat has announced a stop.
func (p *Peers) isStopping(id uint64) bool {
	known := (*p.known.Load())[id]
	if known == nil {
		return false
	}
	report := known.report.Load()
	return report != nil && report.Stopping
}
