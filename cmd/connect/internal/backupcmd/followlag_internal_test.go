package backupcmd

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
)

// Only the source retains its log for the backup, so leaving it after a short slowdown can leave a gap in the history.
func TestFollowWaitsFivePeriodsForALaggingSource(t *testing.T) {
	for _, test := range []struct {
		period, wait time.Duration // wait is how long the source takes to respond as lagging
		want         int           // the number of responses after which it is left
	}{
		{10 * time.Second, 5 * time.Second, 5},
		{2 * time.Second, 5 * time.Second, 2},
		{time.Second, 5 * time.Second, 1},
		{time.Second, 500 * time.Millisecond, 5}, // the member responds within the period
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := &remote.Cluster{Command: new(cobra.Command)}
			cluster.SetErr(io.Discard)
			c := &chain{schedule: schedule{period: test.period},
				backupClient: &backupClient{Cluster: cluster, source: admin.Member{ID: 2}, lagged: map[uint64]time.Time{}}}
			respond := func(isLagging bool) {
				requested := time.Now()
				time.Sleep(test.wait) // virtual time
				c.recordResponse(t.Context(), &backup.Summary{Header: backup.Header{Member: 2, Lagging: isLagging}}, requested)
				time.Sleep(test.period - test.wait)
			}

			for range 2 { // a current response restarts the count
				respond(false)
				for range test.want - 1 {
					respond(true)
				}
			}
			if c.source.ID != 2 {
				t.Errorf("%+v: the source was left early", test)
			}

			respond(true)
			if c.source.ID != 0 || c.lagged[2].IsZero() {
				t.Errorf("%+v: the source is %d, and was left at %v; want it left", test, c.source.ID, c.lagged[2])
			}
		})
	}
}
