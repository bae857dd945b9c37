package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// growthKeys returns the default sizes of the growth study.
func growthKeys() []int { return []int{100_000, 1_000_000, 10_000_000} }

// growth measures the README's state machine at each number of keys, under steady load, across a snapshot and across a restart.
// It repeats the middle size with elements that are pointers. If baseline is set, it also measures that commit.
func growth(chosen []system, keys []int, baseline string) *study {
	if keys == nil {
		keys = growthKeys()
	}
	// The steady load is longer than usual, because a large heap is collected rarely.
	s := &study{name: "growth", durationFactor: 4,
		render: func(r *report.Report, _ string) report.Sections { return report.Sections{"growth": r.Growth()} }}
	variants := []struct{ selectedBy, name, title string }{
		{"connect-typed", "connect-gomap", "Connect, Go map"},
		{"connect-typed", "connect-map", "Connect, `Map`"},
		{"hashicorp", "hashicorp", "hashicorp/raft, Go map"},
	}

	addRow := func(name string, count int, flags ...string) {
		row := trial.Row{Name: name, Plan: defaultPlan()}
		row.Keys, row.ValueBytes = count, 0
		for _, v := range variants {
			if !slices.ContainsFunc(chosen, func(c system) bool { return c.Name == v.selectedBy }) {
				continue
			}
			servers := system{System: report.System{Name: v.name, Title: v.title, Kind: serverKind}, binary: "growth",
				flags: append([]string{"-system=" + v.name}, flags...)}
			s.jobs = append(s.jobs, job{system: servers, rows: []trial.Row{row}})
			if baseline != "" && v.name != "hashicorp" {
				s.jobs = append(s.jobs, job{system: servers.atCommit(baseline), rows: []trial.Row{row}})
			}
		}
	}

	for _, count := range keys {
		addRow(report.Count(count, "key"), count)
	}
	middle := keys[(len(keys)-1)/2]
	addRow(report.Count(middle, "pointer")+" to structs", middle, "-pointers")
	return s
}

// parseKeys parses the value of -keys.
func parseKeys(list string) (keys []int, _ error) {
	for field := range strings.SplitSeq(list, ",") {
		count, err := strconv.Atoi(field)
		if err != nil || count < 1 || slices.Contains(keys, count) {
			return nil, fmt.Errorf("%q: want distinct positive numbers, such as 100000,1000000", field)
		}
		keys = append(keys, count)
	}
	return keys, nil
}
