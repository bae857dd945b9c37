package overview

import (
	"cmp"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/system/warnings"
)

// Warning is a warning with the members that report it. It does not affect their health.
type Warning struct {
	warnings.Warning
	Members []uint64 `json:"members"`
}

// Warnings merges the members' warnings, and sorts them by their text.
func Warnings(rows []Row) []Warning {
	byText := map[string]Warning{}
	for _, r := range rows {
		for _, w := range r.WarningDetails {
			w.Text = Line(w.Text)
			byText[w.Text] = Warning{w, append(byText[w.Text].Members, r.ID)}
		}
	}

	return slices.SortedFunc(maps.Values(byText), func(a, b Warning) int { return cmp.Compare(a.Text, b.Text) })
}

// warn adds a warning that results from a comparison of the members.
func (r *Row) warn(w warnings.Warning) {
	r.WarningDetails = append(slices.Clip(r.WarningDetails), w)
	r.Warnings = warnings.Texts(r.WarningDetails)
}

// hasChangedReplay reports whether the row is that of a member which warns that a replay has changed a result.
func (r Row) hasChangedReplay() bool {
	return r.member && warnings.ChangedReplay.IsIn(r.WarningDetails)
}
