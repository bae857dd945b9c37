package main

import (
	"fmt"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// endurance runs the same load on three servers minute after minute, with snapshots on. A length below a
// minute gives a single short row.
func endurance(length time.Duration) *study {
	t := turn{system: system{System: report.System{Name: "connect-native", Title: "Connect, Go client", Kind: serving},
		program: "connectkv", flags: []string{"-native"}}}
	for minute := range max(1, int(length/time.Minute)) {
		t.rows = append(t.rows, trial.Row{Name: fmt.Sprintf("minute %d", minute+1), Plan: usual()})
	}
	return &study{name: "endurance", turns: []turn{t}, draw: noPictures,
		show: func(r *report.Report, _ string) report.Sections {
			return report.Sections{"endurance": r.Endurance()}
		}}
}
