package drive

import "testing"

func TestBusyTicksIncludeTimeWithProgress(t *testing.T) {
	c := newTestMember(t)
	c.tick(1)
	c.applyBacklog.queued, c.applyBacklog.queuedIndex = 1000, 1000
	c.Applier.MarkBusy()
	for range 100 {
		c.Node.Peers.now.Add(1)
		c.Applier.Commands.Add(1)
		c.tickBacklog()
	}
	if busy, stalled := c.Applier.busyTicks(), c.Applier.StalledFor(); busy != 100 || stalled != 0 {
		t.Errorf("busyTicks = %v, StalledFor = %v, want 100 ticks and 0", busy, stalled)
	}
}
