package main

import (
	"regexp"
	"strings"
	"testing"
)

// Row names identify the outcomes, so they must be unique.
func TestStudyRowNamesAreUnique(t *testing.T) {
	for _, s := range allStudies(systems(), publishedSizes(), "main", growthKeys()) {
		seen := make(map[[2]string]bool)
		for _, job := range s.jobs {
			for _, row := range job.rows {
				if seen[[2]string{job.Name, row.Name}] {
					t.Errorf("%s has two rows with the name %q for %s", s.name, row.Name, job.Name)
				}
				seen[[2]string{job.Name, row.Name}] = true
			}
		}
	}
}

// The -rows flag must match a row. An empty study would erase the published results.
func TestFilterRows(t *testing.T) {
	s := overload()
	if err := s.filterRows(regexp.MustCompile(`^8,192 commands$`)); err != nil || len(s.jobs) != 1 {
		t.Errorf("one matching row: got %d jobs, %v; want 1 job", len(s.jobs), err)
	}
	if err := overload().filterRows(regexp.MustCompile("groop")); err == nil || !strings.Contains(err.Error(), `"8,192 commands"`) {
		t.Errorf("filterRows without a match = %v, want an error that lists the rows", err)
	}
	if err := failover(nil).filterRows(regexp.MustCompile("")); err == nil || !strings.Contains(err.Error(), "-systems") {
		t.Errorf("filterRows without systems = %v, want an error that mentions -systems", err)
	}
}
