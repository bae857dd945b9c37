package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/bench/report"
)

// checkPublishable rejects -update if the results come from uncommitted code, because they could not be reproduced.
func (o *options) checkPublishable(info *machine.Info) error {
	if len(o.pages) > 0 && !info.IsCommitted() {
		return fmt.Errorf("-update: the measured tree (%s) is not a clean commit; commit and measure again, or omit -update", info.Commit)
	}
	return nil
}

// checkRuns rejects -update if a figure would come from a single run, whose tail latency may not be reproducible.
func (o *options) checkRuns(s *study, r *report.Report) error {
	if fewest, _ := r.RunCounts(); len(o.pages) > 0 && fewest == 1 {
		return fmt.Errorf("-update: a row of %s has a single run; measure that study again, or omit -update", studyFlag(s.name))
	}
	return nil
}

// save writes a study's results as JSON, if there is an output directory.
func (o *options) save(s *study, r *report.Report) error {
	if o.out == "" {
		return nil
	}
	return r.Write(filepath.Join(o.out, s.name+".json"))
}

// load reads saved results. It may return partial results along with an error.
func (o *options) load() (map[*study]*report.Report, error) {
	results := make(map[*study]*report.Report)
	var failures error
	for _, s := range o.studies {
		file := o.from
		if len(o.studies) > 1 {
			file = filepath.Join(o.from, s.name+".json")
		}
		r, err := report.Read(file)
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		if r.Study != s.name {
			return nil, fmt.Errorf("-from: %s has the results of %s, but the selected study is %s", file, studyFlag(r.Study),
				studyFlag(s.name))
		}
		if err := errors.Join(o.checkPublishable(&r.Machine), o.checkRuns(s, r)); err != nil {
			return nil, err
		}
		results[s] = r
		failures = errors.Join(failures, o.save(s, r))
	}
	return results, failures
}

// publish prints the tables, or writes them into the pages.
func (o *options) publish(results map[*study]*report.Report) error {
	for s, r := range results {
		if err := o.checkRuns(s, r); err != nil {
			return err
		}
	}

	for s, r := range results {
		if s.details != nil {
			fmt.Printf("All results of %s:\n\n%s\n", studyFlag(s.name), s.details(r))
		}
		if o.out == "" || s.draw == nil {
			continue
		}
		if err := s.draw(r, o.out); err != nil {
			return err
		}
	}
	if len(o.pages) == 0 {
		sections := o.sections(results, o.out, "")
		fmt.Print(sections["environment"])
		for _, s := range o.studies {
			fmt.Print("\n", sections[s.name])
		}
	}
	for _, page := range o.pages {
		charts, err := filepath.Rel(filepath.Dir(page), o.out)
		if err != nil {
			return err
		}
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		if report.Section(string(text), "headlines") != "" {
			if err := checkHeadlines(results); err != nil {
				return fmt.Errorf("%s: %w", page, err)
			}
		}
		environment := report.Section(string(text), "environment")
		if err := o.sections(results, filepath.ToSlash(charts), environment).Update(page); err != nil {
			return err
		}
	}
	return nil
}

// sections renders all known sections. Sections of unselected studies are empty, which leaves them unchanged in the page.
//
// The "environment" section describes the machine once. Its current text is environment, and only -all replaces it.
// Results from another machine describe their own.
func (o *options) sections(results map[*study]*report.Report, charts, environment string) report.Sections {
	all := report.Sections{"environment": "", "figures": "", "headlines": "", "groups": "", "failover": "", "failover headline": "",
		"shards": "", "overload": "", "recovery": "", "following": "", "storage": "", "disk": "", "faults": "", "delays": "",
		"snapshots": "", "growth": "", "interfaces": ""}
	for _, s := range o.studies {
		r := results[s]
		if r == nil {
			all[s.name] = "This study was not measured.\n"
			continue
		}
		maps.Copy(all, s.render(r, charts))
		if o.all && all["environment"] == "" {
			all["environment"] = r.Environment()
		}
		header := r.Conditions()
		if r.Environment() != cmp.Or(all["environment"], environment) {
			header += r.Environment()
		}
		all[s.name] = header + "\n" + all[s.name]
	}

	if figures := headlineSource(results); figures != nil {
		all["headlines"] = figures.Headlines(comparisons())
	}
	return all
}

// checkPages verifies that each page has a section to update, so that a wrong path fails before the benchmarks run.
func (o *options) checkPages() error {
	empty := make(map[*study]*report.Report)
	for _, s := range o.studies {
		empty[s] = new(report.Report)
	}
	for _, page := range o.pages {
		if err := o.sections(empty, "", "").Check(page); err != nil {
			return err
		}
	}
	return nil
}
