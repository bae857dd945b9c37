package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/load"
)

// Requests that wait for a dead leader and then fail are the slowest. Omitting them would understate the latency.
func TestPrintLoadWithFailures(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	c := &cluster{Cluster: &remote.Cluster{Command: new(cobra.Command)}}
	c.SetOut(&out)
	err := c.printLoad(new(benchmark), &load.Result{Seconds: 8, PerSecond: 100, Writes: load.Latencies{Count: 800, Longest: 60},
		Failures: []load.FailureCount{{Kind: "outcome unknown", Count: 300, First: "the node is silent"}},
		Failed:   load.Latencies{Count: 300, P50: 1500, Longest: 2000}})
	if err != nil || !strings.HasSuffix(out.String(), "100 requests per second for 8.0 s\n"+
		"300 failed: outcome unknown (the node is silent)\n"+
		"the table excludes failed requests; their median latency was 1500.00 ms, maximum 2000.00 ms\n") {
		t.Errorf("printLoad = %v, output:\n%s", err, out.String())
	}
}
