package main

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/report"
)

// published returns the studies that docs/benchmarks.md shows, without some rows to keep the run short. The most important
// come first, in case the run is interrupted.
func published(chosen []system) []*study {
	recovery := growth()
	recovery.name = "recovery"
	recovery.turns = slices.DeleteFunc(recovery.turns, func(t turn) bool { return t.rows[0].Name != "1,000,000 commands" })
	recovery.show = func(r *report.Report, _ string) report.Sections { return report.Sections{"recovery": r.Recovery()} }

	watches := following()
	watches.turns = slices.DeleteFunc(watches.turns, func(t turn) bool { return strings.HasPrefix(t.rows[0].Name, "1 answer,") })
	watches.repetitionFactor = 1.0 / 3 // Each run has three rounds.

	return []*study{comparison(chosen), groups(), failover(chosen), shards(), overload(), recovery, watches}
}
