package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestPublishSavedResults renders the results of -all into a copy of the real page.
func TestPublishSavedResults(t *testing.T) {
	directory := t.TempDir()
	if err := os.CopyFS(directory, os.DirFS("../docs")); err != nil {
		t.Fatal(err)
	}
	page := filepath.Join(directory, "benchmarks.md")
	o := &options{all: true, studies: published(systems()), out: directory, from: directory, pages: []string{page}}
	save := func(s *study, commit string) {
		r := s.report(time.Second)
		r.Facts.Commit, r.LeftOut = commit, []string{"a run of " + s.name}
		if err := o.save(s, r); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(wantError bool, text string, count int) {
		t.Helper()
		if err := o.run(t.Context()); (err != nil) != wantError {
			t.Fatalf("the error is %v, want one: %v", err, wantError)
		}
		got, err := os.ReadFile(page)
		if err != nil || strings.Count(string(got), text) != count {
			t.Fatalf("want %q %d times, got %v and\n%s", text, count, err, got)
		}
	}
	for _, s := range o.studies {
		save(s, "c0ffee")
	}
	expect(false, "c0ffee", 1)
	expect(false, "Left out: a run of ", len(o.studies)) // Every study has a section.

	save(o.studies[1], "decade+") // Results from a dirty tree are rejected.
	expect(true, "decade", 0)
	save(o.studies[1], "decade") // A study from another run states its commit.
	expect(false, "decade", 1)

	if err := os.Remove(filepath.Join(directory, o.studies[1].name+".json")); err != nil {
		t.Fatal(err)
	}
	expect(true, "Left out: a run of ", len(o.studies)-1)
}
