package trial

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// Killable is a [System] whose leader runs in its own process.
type Killable interface {
	System
	// KillLeader sends SIGKILL to the leader, waits until it has exited, and returns the time of the signal. Afterwards clients
	// know the addresses of all members, including the dead one, and Check compares the survivors.
	KillLeader(ctx context.Context) (time.Time, error)
}

// probeInterval is the time between the writes that detect the end of an outage.
const probeInterval = 10 * time.Millisecond

// failover kills the leader and returns the seconds until a new write is acknowledged. It starts writes without waiting for earlier
// ones, because a write that was forwarded to the dead leader would otherwise make it measure the client's timeout.
func failover(ctx context.Context, row Row, system System) (float64, error) {
	cluster, ok := system.(Killable)
	if !ok {
		return 0, errors.New("the system has no leader process")
	}
	killed, err := cluster.KillLeader(ctx)
	if err != nil {
		return 0, err
	}
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	acknowledged := make(chan struct{})
	acknowledge := sync.OnceFunc(func() { close(acknowledged) })
	oneWrite := load.Plan{Clients: 1, Depth: 1, Keys: 1, ValueBytes: row.ValueBytes}
	for ticks := time.Tick(probeInterval); ; {
		select {
		case <-ticks:
			probes.Go(func() {
				if load.Fill(ctx, oneWrite, system.Dial) == nil {
					acknowledge()
				}
			})
		case <-acknowledged:
			return time.Since(killed).Seconds(), nil
		case <-ctx.Done():
			return 0, fmt.Errorf("no write succeeded after the leader was killed: %w", ctx.Err())
		}
	}
}
