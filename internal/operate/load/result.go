package load

import "time"

// Result is what a run has measured after its warm-up.
type Result struct {
	Seconds   float64   `json:"seconds"`
	PerSecond float64   `json:"per_second"` // reads and writes that were answered
	Reads     Latencies `json:"reads"`
	Writes    Latencies `json:"writes"`
	All       Latencies `json:"all"` // of reads and writes together
	// Failed is how long requests of [Run] took until they failed. The other latencies are without them, and look good if
	// the slowest requests have failed.
	Failed Latencies `json:"failed,omitzero"`
	// RefusedPerSecond and Refusals are about the requests of [Offer] that the system had no room for: how many they were,
	// and how long it took to refuse them.
	RefusedPerSecond float64   `json:"refused_per_second,omitzero"`
	Refusals         Latencies `json:"refusals,omitzero"`
	// Failures are those of the whole run, with the warm-up.
	Failures []FailureCount `json:"failures"`
	// Missed counts the requests of an open loop that were due and never sent, because every client was waiting for an
	// answer until the end, or the clients themselves were too slow.
	Missed uint64 `json:"missed"`
}

// Latencies are those of some requests, in milliseconds.
type Latencies struct {
	Count   uint64  `json:"count"`
	P50     float64 `json:"p50_ms"`
	P90     float64 `json:"p90_ms"`
	P99     float64 `json:"p99_ms"`
	P999    float64 `json:"p99_9_ms"`
	Longest float64 `json:"longest_ms"`
}

func latencies(d *distribution) Latencies {
	at := func(part float64) float64 { return Milliseconds(d.quantile(part)) }
	return Latencies{Count: d.count(), P50: at(0.5), P90: at(0.9), P99: at(0.99), P999: at(0.999), Longest: at(1)}
}

// Milliseconds returns a duration in milliseconds.
func Milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// measurement is the time between the warm-up and the end of a run.
type measurement struct {
	reads, writes, failed, refusals *distribution // at its beginning
	elapsed                         time.Duration
	answered, refused               uint64 // within it
	missed                          uint64
}

// result is called when all clients have ended. Requests that were in flight at the end count for the latencies, but
// not for the rate.
func (m *measurement) result(r *run) *Result {
	if m.elapsed == 0 { // the run was interrupted within the warm-up
		return &Result{Failures: r.failures.list()}
	}
	reads, writes := r.reads.distribution().since(m.reads), r.writes.distribution().since(m.writes)
	return &Result{Seconds: m.elapsed.Seconds(), Missed: m.missed, Failures: r.failures.list(),
		PerSecond:        float64(m.answered) / m.elapsed.Seconds(),
		Reads:            latencies(reads),
		Writes:           latencies(writes),
		All:              latencies(reads.plus(writes)),
		Failed:           latencies(r.failed.distribution().since(m.failed)),
		RefusedPerSecond: float64(m.refused) / m.elapsed.Seconds(),
		Refusals:         latencies(r.refusals.distribution().since(m.refusals))}
}
