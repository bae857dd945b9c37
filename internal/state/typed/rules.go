package typed

import (
	"slices"
	"strings"
)

// These error codes mean that a command can be retried later.
const (
	IndexingCode = "INDEXING"
	InactiveCode = "INACTIVE"
)

// AppliesIn reports whether a service version is within the range of Since and Until. Version 0 counts as 1.
func (d *Declaration) AppliesIn(version int) bool {
	return max(version, 1) >= d.Since && (d.Until == 0 || version < d.Until)
}

// RulesOf describes the rules that apply in a service version. The result is stored in logs and snapshots, so it must not change.
func RulesOf(declarations []*Declaration, version int) string {
	var rules []string
	for _, d := range declarations {
		if d.Rule != "" && d.AppliesIn(version) {
			rules = append(rules, d.Rule)
		}
	}
	slices.Sort(rules)
	return strings.Join(rules, ", ")
}

// AllRules returns the rules of each version, starting with version 1. It returns nil if there are none.
func AllRules(declarations []*Declaration) (rules []string) {
	if !slices.ContainsFunc(declarations, func(d *Declaration) bool { return d.Rule != "" }) {
		return nil
	}
	for version := range VersionsOf(declarations).Newest {
		rules = append(rules, RulesOf(declarations, version+1))
	}
	return rules
}

// RulesIn returns the element of a result of AllRules for a version.
func RulesIn(rules []string, version int) string {
	if version > len(rules) {
		return ""
	}
	return rules[version-1]
}

// IndexBuild describes an index that cannot be queried yet, or that is being removed.
type IndexBuild struct {
	Name string
	// IsRunning is set while log entries add or remove entries of the index, and IsRemoving in the second case.
	IsRunning, IsRemoving bool
	// Duplicates is the number of keys of a unique index that have several rows, up to a limit.
	Duplicates int
}
