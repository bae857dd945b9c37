package main

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// study is a set of measurements that share a section of the documentation.
type study struct {
	name string // names both the section and the JSON file
	jobs []job
	// isUnpublished is set if the documentation has no such section, so that -all omits the study.
	isUnpublished bool
	// repetitionFactor and durationFactor scale -repetitions and -duration for this study. 0 means 1.
	repetitionFactor, durationFactor float64
	// concurrency is how many jobs run at a time, for jobs that mostly wait. 0 means 1.
	concurrency int
	// render returns the Markdown sections. charts is the chart directory, relative to the page.
	render func(r *report.Report, charts string) report.Sections
	// details, if set, returns the results that the documentation omits too. They are only printed.
	details func(r *report.Report) string
	// draw, if set, writes the charts into directory.
	draw func(r *report.Report, directory string) error
}

// stateSizes are in gigabytes. The storage study uses large, and the disk and snapshots studies use small.
type stateSizes struct{ small, large float64 }

// publishedSizes returns the sizes that the documentation shows.
func publishedSizes() stateSizes { return stateSizes{small: 1, large: 5} }

// allStudies lists the most important studies first, in case the run is interrupted.
func allStudies(chosen []system, sizes stateSizes, baseline string, keys []int) []*study {
	return []*study{comparison(chosen), groups(), failover(chosen), faults(chosen), delays(chosen), shards(), overload(), recovery(), watches(),
		interfaces(chosen, keys, baseline),
		growth(chosen, keys, baseline), snapshots(sizes.small, baseline), storage(sizes.large), disk(chosen, sizes.small, baseline)}
}

// repetitions returns how often the whole study runs, given the value of -repetitions.
func (s *study) repetitions(requested int) int {
	return int(math.Ceil(float64(requested) * cmp.Or(s.repetitionFactor, 1)))
}

// studyFlag returns the flag that selects the study with this name.
func studyFlag(name string) string {
	return "-" + cmp.Or(map[string]string{"figures": "compare", "following": "watch"}[name], name)
}

// job is a list of workloads that run on one system, starting from an empty data directory.
type job struct {
	system
	rows []trial.Row
	// warmUp is the maximum time that the load runs before each measurement. 0 means defaultWarmUp.
	warmUp time.Duration
}

func (j *job) title() string {
	if len(j.rows) == 1 {
		return j.Title + ", " + j.rows[0].Name
	}
	return j.Title
}

// comparison runs the same workloads on each system.
func comparison(chosen []system) *study {
	s := &study{name: "figures", render: func(r *report.Report, charts string) report.Sections {
		return report.Sections{"figures": r.Throughput(charts) + r.Ratios(ratios()) + r.CPUTimes(serverKind)}
	}, draw: (*report.Report).WriteCharts}
	for _, system := range chosen {
		if system.binary != interfacesBinary {
			s.jobs = append(s.jobs, job{system: system, rows: rows()})
		}
	}
	return s
}

// filterRows keeps the rows whose names match. It fails if none do, because an empty study would erase the published results.
func (s *study) filterRows(names *regexp.Regexp) error {
	if len(s.jobs) == 0 {
		return fmt.Errorf("-systems: the %s study measures none of these; omit the flag to measure all that it supports", s.name)
	}
	var known []string
	for _, row := range s.report(0).Rows {
		known = append(known, fmt.Sprintf("%q", row.Name))
	}
	for i := range s.jobs {
		j := &s.jobs[i]
		j.rows = slices.DeleteFunc(j.rows, func(row trial.Row) bool { return !names.MatchString(row.Name) })
	}
	s.jobs = slices.DeleteFunc(s.jobs, func(j job) bool { return len(j.rows) == 0 })
	if len(s.jobs) == 0 {
		return fmt.Errorf("-rows %s: matches no row; the rows are %s", names, strings.Join(known, ", "))
	}
	return nil
}

// report returns an empty report that lists the study's systems and rows.
func (s *study) report(duration time.Duration) *report.Report {
	r := &report.Report{Study: s.name, Seconds: duration.Seconds()}
	for _, j := range s.jobs {
		if !slices.Contains(r.Systems, j.System) {
			r.Systems = append(r.Systems, j.System)
		}
		for _, row := range j.rows {
			if !slices.Contains(r.Rows, row) {
				r.Rows = append(r.Rows, row)
			}
		}
	}
	return r
}
