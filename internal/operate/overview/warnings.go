package overview

import (
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/warnings"
)

// Warning is a warning about the state, with the members that report it. It does not affect their health.
type Warning struct {
	Text    string   `json:"text"`
	Members []uint64 `json:"members"`
}

// Warnings merges the members' warnings, and sorts them by their text.
func Warnings(rows []Row) (list []Warning) {
	members := map[string][]uint64{}
	for _, r := range rows {
		for _, text := range r.Warnings {
			members[text] = append(members[text], r.ID)
		}
	}

	for _, text := range slices.Sorted(maps.Keys(members)) {
		list = append(list, Warning{Text: Line(text), Members: members[text]})
	}
	return list
}

// hasChangedReplay reports whether the row is that of a member which warns that a replay has changed a result.
func (r Row) hasChangedReplay() bool {
	isChangedReplay := func(text string) bool { return strings.HasPrefix(text, warnings.ChangedReplay) }
	return r.member && slices.ContainsFunc(r.Warnings, isChangedReplay)
}
