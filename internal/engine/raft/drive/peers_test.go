package drive

import (
	"sync"
	"testing"
)

// A concurrent reader must not see a peer as silent during its first heartbeat, or requests to that peer would time out.
func TestPeerIsNotSilentDuringFirstHeartbeat(t *testing.T) {
	for range 1_000 {
		p := NewPeers(1)
		p.now.Store(1000)
		var reader sync.WaitGroup
		started := make(chan struct{})
		var silent int64
		reader.Go(func() {
			close(started)
			for !p.Alive(2) {
				silent = max(silent, p.TicksSinceHeartbeat(2))
			}
		})
		<-started
		p.recordHeartbeat(2, 7)
		reader.Wait()
		if silent != 0 {
			t.Fatalf("TicksSinceHeartbeat = %d, want 0", silent)
		}
	}
}
