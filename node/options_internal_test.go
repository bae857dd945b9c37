package node

import "testing"

// A running node reads its options, so it must share no memory with those of its caller.
func TestOptionsAreCopied(t *testing.T) {
	given := Options{Members: []Member{{ID: 1}}, Others: []Member{{ID: 2}}, Commands: map[string]string{"get": ""}}
	kept := given.withDefaults()
	given.Members[0].ID, given.Others[0].ID, given.Commands["set"] = 8, 9, ""
	if kept.Members[0].ID != 1 || kept.Others[0].ID != 2 || len(kept.Commands) != 1 {
		t.Errorf("options = %v, %v, %v; want the original values", kept.Members, kept.Others, kept.Commands)
	}
}
