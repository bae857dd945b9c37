package load

import "time"

// Result holds the measurements of a run, excluding its warm-up.
type Result struct {
	Seconds   float64   `json:"seconds"`
	PerSecond float64   `json:"per_second"` // successful reads and writes
	Reads     Latencies `json:"reads"`
	Writes    Latencies `json:"writes"`
	All       Latencies `json:"all"` // reads and writes combined
	// Failed holds the latencies of failed requests in [Run]. The other latencies exclude them, and are misleadingly low if the
	// slowest requests failed.
	Failed Latencies `json:"failed,omitzero"`
	// RejectedPerSecond and Rejections are the rate and latency of overload rejections: see
	// [Generator.RecordRejection].
	RejectedPerSecond float64   `json:"refused_per_second,omitzero"`
	Rejections        Latencies `json:"refusals,omitzero"`
	// Failures covers the entire run, including the warm-up.
	Failures []FailureCount `json:"failures"`
	// Missed counts open-loop requests that were due but never sent, because all clients were blocked or too slow.
	Missed uint64 `json:"missed"`
}

// Latencies holds latency percentiles in milliseconds.
type Latencies struct {
	Count   uint64  `json:"count"`
	P50     float64 `json:"p50_ms"`
	P90     float64 `json:"p90_ms"`
	P99     float64 `json:"p99_ms"`
	P999    float64 `json:"p99_9_ms"`
	Longest float64 `json:"longest_ms"`
}

func latencies(d *distribution) Latencies {
	at := func(fraction float64) float64 { return Milliseconds(d.quantile(fraction)) }
	return Latencies{Count: d.count(), P50: at(0.5), P90: at(0.9), P99: at(0.99), P999: at(0.999), Longest: at(1)}
}

// Milliseconds returns a duration in milliseconds.
func Milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// measurement covers the interval from the end of the warm-up to the end of the run.
type measurement struct {
	reads, writes, failed, rejections *distribution // snapshots at the start of the interval
	elapsed                           time.Duration
	succeeded, rejected               uint64 // counts during the interval
	missed                            uint64
}

// result is called when all clients have exited. Requests that were in flight at the end count for the latencies, but
// not for the rate.
func (m *measurement) result(g *Generator) *Result {
	if m.elapsed == 0 { // the run was interrupted during the warm-up
		return &Result{Failures: g.failures.list()}
	}
	reads, writes := g.reads.distribution().since(m.reads), g.writes.distribution().since(m.writes)
	return &Result{Seconds: m.elapsed.Seconds(), Missed: m.missed, Failures: g.failures.list(),
		PerSecond:         float64(m.succeeded) / m.elapsed.Seconds(),
		Reads:             latencies(reads),
		Writes:            latencies(writes),
		All:               latencies(reads.plus(writes)),
		Failed:            latencies(g.failed.distribution().since(m.failed)),
		RejectedPerSecond: float64(m.rejected) / m.elapsed.Seconds(),
		Rejections:        latencies(g.rejections.distribution().since(m.rejections))}
}
