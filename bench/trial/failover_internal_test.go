package trial

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// electing is a system that never responds to the writes that it receives during an election.
type electing struct {
	System
	election time.Duration
	killed   time.Time
}

func (e *electing) KillLeader(context.Context) (time.Time, error) {
	e.killed = time.Now()
	return e.killed, nil
}

func (e *electing) Dial(context.Context, int) (load.Conn, error) {
	return &Caller{Do: func(ctx context.Context, _ load.Request) error {
		if time.Since(e.killed) < e.election {
			<-ctx.Done()
		}
		return ctx.Err()
	}}, nil
}

func TestFailoverDoesNotWaitForLostWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if seconds, err := failover(t.Context(), Row{}, &electing{election: 245 * time.Millisecond}); seconds != 0.25 || err != nil {
			t.Errorf("got %v s, %v; want 0.25 s", seconds, err)
		}
		if _, err := failover(t.Context(), Row{}, &electing{election: time.Hour}); err == nil {
			t.Error("a cluster that stays unavailable caused no error")
		}
	})
}
