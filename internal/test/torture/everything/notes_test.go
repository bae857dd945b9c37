package everything

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

func docOf(account string) json.RawMessage { return fmt.Appendf(nil, `{"about":[%q,1.50]}`, account) }

// noteOf returns the JSON of an account's note, whose fields have the tag connect:"json".
func noteOf(account string) string { return fmt.Sprintf(`{"doc":%s}`, docOf(account)) }

// writeNotes stores a note for each account over HTTP.
func (r *run) writeNotes() {
	for _, account := range accounts {
		got := r.postWithRetries(r.t.Context(), "ann", "annotate", map[string]any{"account": account, "doc": docOf(account)}, nil)
		if got.status != http.StatusOK || got.body != noteOf(account) {
			r.t.Errorf("annotate %s: got %d %s, want %s", account, got.status, got.body, noteOf(account))
		}
	}
}

// checkNotes verifies that the notes are unchanged, and that only the Go client sees their hidden field.
func (r *run) checkNotes() {
	c := r.openClient("reader")
	defer c.Close()
	for _, account := range accounts {
		if got := r.postWithRetries(r.t.Context(), "reader", "note", account, nil); got.body != noteOf(account) {
			r.t.Errorf("the note of %s: got %d %s, want %s", account, got.status, got.body, noteOf(account))
		}
		if note, err := ledger.ReadNote.Call(r.t.Context(), c, account); note.Author != "ann" {
			r.t.Errorf("the note of %s: the Go client got the author %q, %v", account, note.Author, err)
		}
	}
}
