package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// study is a set of measurements that share a section of the documentation.
type study struct {
	name  string // of its section, and of the file with its figures
	turns []turn
	// repetitionFactor and durationFactor scale -repetitions and -duration for this study. 0 means 1.
	repetitionFactor, durationFactor float64
	// show returns the sections for the pages. pictures is the directory of the pictures, relative to
	// the page.
	show func(r *report.Report, pictures string) report.Sections
	// draw, if set, writes the charts into directory.
	draw func(r *report.Report, directory string) error
}

// published returns all studies. The most important come first, in case the run is interrupted.
func published(chosen []system) []*study {
	return []*study{comparison(chosen), groups(), failover(chosen), shards(), overload(), recovery(), watches()}
}

// turn is one system running some rows, starting from an empty directory.
type turn struct {
	system
	rows []trial.Row
}

// title names the turn in messages.
func (t *turn) title() string {
	if len(t.rows) == 1 {
		return t.Title + ", " + t.rows[0].Name
	}
	return t.Title
}

// comparison has each system do the same rows.
func comparison(chosen []system) *study {
	s := &study{name: "figures", show: func(r *report.Report, pictures string) report.Sections {
		return report.Sections{
			"figures":   r.Figures(pictures) + r.Ratios(ratios()) + r.CPUTimes(serving),
			"headlines": r.Headlines(comparisons(), pictures+"/"+report.HeadlinePicture),
		}
	}, draw: func(r *report.Report, directory string) error {
		return r.WritePictures(directory, serving, []string{write64, read64})
	}}
	for _, system := range chosen {
		s.turns = append(s.turns, turn{system: system, rows: rows()})
	}
	return s
}

// choose keeps the rows whose names match. No match is an error: a study without rows would erase the figures of a page.
func (s *study) choose(names *regexp.Regexp) error {
	if len(s.turns) == 0 {
		return fmt.Errorf("-systems: the %s study measures none of these; omit the flag to measure all that it supports", s.name)
	}
	var known []string
	for _, row := range s.report(0).Rows {
		known = append(known, fmt.Sprintf("%q", row.Name))
	}
	for i := range s.turns {
		t := &s.turns[i]
		t.rows = slices.DeleteFunc(t.rows, func(row trial.Row) bool { return !names.MatchString(row.Name) })
	}
	s.turns = slices.DeleteFunc(s.turns, func(t turn) bool { return len(t.rows) == 0 })
	if len(s.turns) == 0 {
		return fmt.Errorf("-rows %s: matches no row; the rows are %s", names, strings.Join(known, ", "))
	}
	return nil
}

// report returns a report without runs.
func (s *study) report(duration time.Duration) *report.Report {
	r := &report.Report{Seconds: duration.Seconds()}
	for _, t := range s.turns {
		if !slices.Contains(r.Systems, t.System) {
			r.Systems = append(r.Systems, t.System)
		}
		for _, row := range t.rows {
			if !slices.Contains(r.Rows, row) {
				r.Rows = append(r.Rows, row)
			}
		}
	}
	return r
}
