package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/trial"
)

// The operations whose pause the failover study measures.
const (
	GoWrites    = "writes, Go client"
	HTTPWrites  = "writes, HTTP"
	KeyedWrites = "writes, HTTP with an idempotency key"
	RedisWrites = "writes, Redis protocol"
	ShardWrites = "writes to all of 24 shards on six nodes"
	Reads       = "linearizable reads"
	Watches     = "a watch"
	Timers      = "a timer"
	Effects     = "an effect"
)

// FailoverRow returns the name of the row that measures an operation after a failure.
func FailoverRow(failure trial.Failure, operation string) string {
	return string(failure) + ": " + operation
}

// pauses holds sorted durations of unavailability, in milliseconds.
type pauses []float64

func (r *Report) pauses(system, row string) (all pauses) {
	for _, run := range r.Runs {
		if run.System == system && run.Row == row {
			all = append(all, run.Pauses...)
		}
	}
	slices.Sort(all)
	return all
}

func (p pauses) p90() float64 { return p[(len(p)*9-1)/10] }

// Failover renders the table of failover times. Each row is compared with etcd's writes after the same kind of failure.
func (r *Report) Failover() string {
	b := new(strings.Builder)
	b.WriteString("| pause in ms | system | failures | median | p90 | maximum | against etcd's writes (median / p90) |\n" +
		"|---|---|---|---|---|---|---|\n")
	for _, row := range r.Rows {
		etcd := r.pauses(Etcd, FailoverRow(row.Failure, GoWrites))
		for _, s := range r.Systems {
			p := r.pauses(s.Name, row.Name)
			if len(p) == 0 {
				continue
			}
			ratios := "–"
			if s.Name != Etcd && len(etcd) > 0 {
				ratios = fmt.Sprintf("%.3f / %.3f", median(p)/median(etcd), p.p90()/etcd.p90())
			}
			fmt.Fprintf(b, "| %s | %s | %d | %s | %s | %s | %s |\n", row.Name, s.Title, len(p), thousands(median(p)), thousands(p.p90()),
				thousands(slices.Max(p)), ratios)
		}
	}
	return b.String() + r.excludedRuns()
}

// FailoverHeadline returns the failover summary for the README.
func (r *Report) FailoverHeadline() string {
	var sentences []string
	for _, s := range []struct {
		failure trial.Failure
		format  string
	}{
		{trial.Killed, "**Failover:** if the leader's process dies, writes resume after a median of **%s ms** (etcd: %s ms)."},
		{trial.Stopped, "If the leader stops responding, as when its machine fails, they resume after %s ms (etcd: %s ms)."},
	} {
		row := FailoverRow(s.failure, GoWrites)
		if ours, theirs := r.pauses(Connect, row), r.pauses(Etcd, row); len(ours) > 0 && len(theirs) > 0 {
			sentences = append(sentences, fmt.Sprintf(s.format, thousands(median(ours)), thousands(median(theirs))))
		}
	}
	return strings.Join(sentences, " ") +
		" Both use their default timeouts. Connect starts an election once the leader refuses connections or misses a few heartbeats; etcd waits for a timeout.\n"
}
