package drive

import "testing"

// A long task delays the renewals of leases even if it makes progress, so a grace period depends on its whole running time.
func TestBusyForIncludesTimeWithProgress(t *testing.T) {
	c := newTestMember(t)
	c.tick(1)
	c.applyBacklog.queued, c.applyBacklog.queuedIndex = 1000, 1000
	c.Applier.MarkBusy()
	for range 100 {
		c.Node.Peers.now.Add(1)
		c.Applier.Commands.Add(1)
		c.tickBacklog()
	}
	if busy, stalled := c.Applier.BusyFor(), c.Applier.StalledFor(); busy != 100*c.Node.Tick || stalled != 0 {
		t.Errorf("BusyFor = %v, StalledFor = %v, want 100 ticks and 0", busy, stalled)
	}
}
