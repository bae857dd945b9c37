package main

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// maxHeadlineRepetitions allows three excluded runs to be replaced.
const maxHeadlineRepetitions = report.HeadlineRuns + 3

// headlineJobs returns the jobs that must run again, because a ratio of the headline table has too few runs in r. A job ends
// with the last row that the table needs. Its earlier rows stay, so that every run measures a cluster with the same history.
func (s *study) headlineJobs(r *report.Report) (jobs []job) {
	incomplete := slices.DeleteFunc(comparisons(), func(c report.Comparison) bool {
		return !s.measures(c.Connect, c.Row) || !s.measures(c.Other, c.Row) || len(r.PairedRatios(c)) >= report.HeadlineRuns
	})

	for _, j := range s.jobs {
		needed := 0
		for _, c := range incomplete {
			if j.Name == c.Connect || j.Name == c.Other {
				needed = max(needed, j.rowIndex(c.Row)+1)
			}
		}
		if needed > 0 {
			jobs = append(jobs, job{system: j.system, rows: j.rows[:needed]})
		}
	}
	return jobs
}

func (s *study) measures(system, row string) bool {
	return slices.ContainsFunc(s.jobs, func(j job) bool { return j.Name == system && j.rowIndex(row) >= 0 })
}

// rowIndex returns -1 if the job has no row of that name.
func (j *job) rowIndex(name string) int {
	return slices.IndexFunc(j.rows, func(row trial.Row) bool { return row.Name == name })
}

// checkHeadlines fails if these results would update the headline table with a ratio from too few runs.
func checkHeadlines(results map[*study]*report.Report) error {
	figures := headlineSource(results)
	if figures == nil {
		return nil
	}

	for _, c := range comparisons() {
		if runs := len(figures.PairedRatios(c)); runs > 0 && runs < report.HeadlineRuns {
			return fmt.Errorf("the row %q has %s, and needs %d: measure -compare again", c.Workload,
				report.Count(runs, "run"), report.HeadlineRuns)
		}
	}
	return nil
}

// headlineSource returns the report of the headline table, or nil if results lacks it.
func headlineSource(results map[*study]*report.Report) *report.Report {
	for s, r := range results {
		if s.name == "figures" {
			return r
		}
	}
	return nil
}
