package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

// publishedStudies returns the studies of -all.
func publishedStudies() []*study {
	all := allStudies(systems(), publishedSizes(), "", growthKeys())
	return slices.DeleteFunc(all, func(s *study) bool { return s.isUnpublished })
}

// TestPublishSavedResults renders the results of -all into a copy of the real page.
func TestPublishSavedResults(t *testing.T) {
	directory := t.TempDir()
	if err := os.CopyFS(directory, os.DirFS("../docs")); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(directory, "benchmarks", "results.md")
	o := &options{all: true, studies: publishedStudies(), out: directory, from: directory, pages: []string{page}}
	processor := "Abacus"
	save := func(s *study, commit string) {
		r := s.report(time.Second)
		r.Machine.Commit, r.Excluded = commit, []string{"a run of " + s.name}
		r.Machine.Processor = processor
		if err := o.save(s, r); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(wantError bool, text string, count int) {
		t.Helper()
		if err := o.run(t.Context()); (err != nil) != wantError {
			t.Fatalf("run() error = %v, wantError %v", err, wantError)
		}
		got, err := os.ReadFile(page)
		if err != nil || strings.Count(string(got), text) != count {
			t.Fatalf("want %q %d times, got %v and\n%s", text, count, err, got)
		}
	}
	for _, s := range o.studies {
		save(s, "c0ffee")
	}
	onPage := len(o.studies) - 1 // The table of -interfaces is in benchmarks.md.
	expect(false, "c0ffee", onPage)
	expect(false, "Abacus", 1)
	expect(false, "Left out: a run of ", onPage) // Every study has a section.

	save(o.studies[1], "decade+") // Results from a dirty tree are rejected.
	expect(true, "decade", 0)
	save(o.studies[1], "decade") // A study from another run states its commit.
	expect(false, "decade", 1)

	o.all = false // Single studies describe their machine only if it is not the page's.
	processor = "Slide rule"
	save(o.studies[1], "decade")
	expect(false, "Abacus", 1)
	expect(false, "Slide rule", 1)

	if err := os.Remove(filepath.Join(directory, o.studies[1].name+".json")); err != nil {
		t.Fatal(err)
	}
	expect(true, "Left out: a run of ", onPage-1)
}

// Publishing only the comparison study updates its tables and the README's headline, and leaves the other studies unchanged.
func TestPublishComparison(t *testing.T) {
	s := comparison(systems())
	r := uniformReport(s, 777)
	for source, want := range map[string]string{
		"../docs/benchmarks/results.md": "| write 4 KiB, 64 clients | 777 ",
		"../README.md":                  "| three servers, 64 writers | 777 (",
	} {
		before, err := os.ReadFile(source)
		if err != nil {
			t.Fatal(err)
		}
		page := filepath.Join(t.TempDir(), "page.md")
		if err := os.WriteFile(page, before, 0o600); err != nil {
			t.Fatal(err)
		}
		o := &options{studies: []*study{s}, out: filepath.Dir(page), pages: []string{page}}
		if err := o.checkPages(); err != nil {
			t.Fatal(err)
		}
		if err := o.publish(map[*study]*report.Report{s: r}); err != nil {
			t.Fatal(err)
		}
		after, err := os.ReadFile(page)
		_, others, _ := strings.Cut(string(before), "<!-- measured: failover")
		if err != nil || !strings.Contains(string(after), want) || !strings.HasSuffix(string(after), others) {
			t.Errorf("%s: want %q and the other studies unchanged, got %v and\n%s", source, want, err, after)
		}
	}
}

// uniformReport returns results in which every system has the same throughput in every row.
func uniformReport(s *study, perSecond float64) *report.Report {
	r := s.report(time.Second)
	for r.Repetitions < report.HeadlineRuns {
		r.Repetitions++
		for _, system := range r.Systems {
			for _, row := range r.Rows {
				outcome := trial.Outcome{Row: row.Name, Result: &load.Result{PerSecond: perSecond}}
				r.Runs = append(r.Runs, report.Run{System: system.Name, Repetition: r.Repetitions, Outcome: outcome})
			}
		}
	}
	return r
}

// Rejected results change neither the page nor the saved results.
func TestPublishRejects(t *testing.T) {
	figures, watching := comparison(systems()), watches()
	truncated := func(s *study, repetitions int) *report.Report {
		r := uniformReport(s, 777)
		r.Runs = slices.DeleteFunc(r.Runs, func(run report.Run) bool { return run.Repetition > repetitions })
		return r
	}
	unnamed := uniformReport(watching, 777)
	unnamed.Study = ""
	rounds := truncated(watching, 1)
	rounds.Runs = slices.Repeat(rounds.Runs, 3)

	for _, test := range []struct {
		name, file, page, want string
		selected               *study
		results                *report.Report
	}{
		{"another study", "figures.json", "docs/benchmarks/results.md", "results of -watch", figures, uniformReport(watching, 777)},
		{"another study's older file", "following.json", "docs/benchmarks/results.md", "results of -watch", figures, unnamed},
		{"three rounds of one run", "a.json", "docs/benchmarks/results.md", "a single run", watching, rounds},
		{"six runs for the README", "a.json", "README.md", "has 6 runs, and needs 7", figures, truncated(figures, 6)},
	} {
		t.Run(test.name, func(t *testing.T) {
			before, err := os.ReadFile(filepath.Join("..", test.page))
			if err != nil {
				t.Fatal(err)
			}
			page, from := filepath.Join(t.TempDir(), "page.md"), filepath.Join(t.TempDir(), test.file)
			test.results.Machine.Commit = "c0ffee"
			if err := errors.Join(os.WriteFile(page, before, 0o600), test.results.Write(from)); err != nil {
				t.Fatal(err)
			}

			o := &options{studies: []*study{test.selected}, from: from, out: t.TempDir(), pages: []string{page}}
			if err := o.run(t.Context()); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("run() = %v, want an error with %q", err, test.want)
			}
			if after, err := os.ReadFile(page); err != nil || string(after) != string(before) {
				t.Errorf("the page has changed, or is unreadable: %v", err)
			}
			isValidForManual := test.page == "README.md"
			if saved, _ := os.ReadDir(o.out); len(saved) > 0 && !isValidForManual {
				t.Errorf("run() has written %v", saved)
			}
		})
	}
}

// Every committed file belongs to its study, and can be rendered.
func TestRenderCommittedResults(t *testing.T) {
	o := &options{studies: publishedStudies(), from: "../docs/benchmarks"}
	results, err := o.load()
	if err != nil {
		t.Fatal(err)
	}

	sections := o.sections(results, "", "")
	for _, s := range o.studies {
		if !strings.Contains(sections[s.name], "\n|---|") {
			t.Errorf("%s has no table:\n%s", s.name, sections[s.name])
		}
	}
}
