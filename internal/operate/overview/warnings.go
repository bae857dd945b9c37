package overview

import (
	"maps"
	"slices"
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
