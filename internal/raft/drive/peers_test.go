package drive

import (
	"sync"
	"testing"
)

// A peer that is heard for the first time was never silent, whoever looks at that moment: what was sent to it would be
// given up.
func TestPeerHeardForTheFirstTimeIsNotSilent(t *testing.T) {
	for range 1_000 {
		p := NewPeers(1)
		p.now.Store(1000)
		var looks sync.WaitGroup
		begun := make(chan struct{})
		var silent int64
		looks.Go(func() {
			close(begun)
			for !p.Alive(2) {
				silent = max(silent, p.TicksSinceHeartbeat(2))
			}
		})
		<-begun
		p.recordHeartbeat(2, 7)
		looks.Wait()
		if silent != 0 {
			t.Fatalf("the peer seems to have been silent for %d ticks", silent)
		}
	}
}
