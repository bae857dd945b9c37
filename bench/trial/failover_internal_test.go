package trial

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// electingCluster is a fake cluster with one probe per entry of elections. Calls to a probe hang if they start within that duration
// after Fail.
type electingCluster struct {
	elections []time.Duration
	failed    time.Time
}

func (*electingCluster) Leader(context.Context) (int, error) { return 0, nil }
func (*electingCluster) Recover(int, Failure) error          { return nil }

func (e *electingCluster) Fail(int, Failure) (time.Time, error) {
	e.failed = time.Now()
	return e.failed, nil
}

func (e *electingCluster) Probes(context.Context, Row, int) (probes []Probe, _ error) {
	for _, election := range e.elections {
		probes = append(probes, func(ctx context.Context) error {
			if time.Since(e.failed) < election {
				<-ctx.Done()
			}
			return ctx.Err()
		})
	}
	return probes, nil
}

func TestFailoverWaitsForEveryProbeButNotForLostAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pauses, err := failover(t.Context(), &electingCluster{elections: []time.Duration{31 * time.Millisecond, 0}}, []Row{{}})
		if err != nil || pauses[0] != 32*time.Millisecond {
			t.Errorf("got %v, %v; want 32ms", pauses, err)
		}
		if _, err := failover(t.Context(), &electingCluster{elections: []time.Duration{time.Hour}}, []Row{{}}); err == nil {
			t.Error("failover succeeded for a cluster that stays unavailable, want an error")
		}
	})
}
