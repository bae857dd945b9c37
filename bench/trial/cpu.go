package trial

import (
	"context"
	"os"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/internal/operate/load"
)

// processes returns the IDs of the processes that a system runs in. A library shares this process with the load generator.
func processes(system System) []int {
	if servers, ok := system.(Servers); ok {
		return servers.Processes()
	}
	return []int{os.Getpid()}
}

// busyCores returns the mean number of cores that the processes use after the plan's warm-up. Call it when the load starts. It
// returns 0 if ctx is canceled or the operating system does not report CPU time.
func busyCores(ctx context.Context, plan load.Plan, processes []int) float64 {
	var used [2]time.Duration
	var at [2]time.Time
	for i, wait := range []time.Duration{plan.WarmUp, plan.Duration} {
		select {
		case <-ctx.Done():
			return 0
		case <-time.After(wait):
		}
		total, err := machine.TotalCPUTime(processes)
		if err != nil {
			return 0
		}
		used[i], at[i] = total, time.Now()
	}
	return float64(used[1]-used[0]) / float64(at[1].Sub(at[0]))
}
