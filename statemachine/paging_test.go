package statemachine_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/statemachine"
)

func TestPageSizeIsLimitedOnlyOutsideTheLog(t *testing.T) {
	index := statemachine.Index("all", rosterNames, func(string) statemachine.Key { return nameKey("all") })
	var lengths []int
	readPages := func(s *roster, paging statemachine.Paging) (bool, error) {
		for lengths = nil; ; {
			page, err := index.Page(s, nameKey("all"), paging)
			lengths, paging.Cursor = append(lengths, len(page.Rows)), page.Next
			if page.Next == "" {
				return true, err
			}
		}
	}
	read := statemachine.Read("read", readPages)
	write := statemachine.Write("write", func(s *roster, _ statemachine.Meta, p statemachine.Paging) (bool, error) { return readPages(s, p) })
	m, text := newRuleMachine(t, index, read, write), strings.Repeat("x", 5<<20)
	for id, mebibytes := range []int{5, 1, 2, 2, 4} {
		_ = stateIn[roster](m).Names.Put(id, text[:mebibytes<<20]) // the index is not unique
	}

	query, _ := read.With(statemachine.Paging{})
	if _, err := m.Query(query.Command); err != nil || !slices.Equal(lengths, []int{1, 3, 1}) {
		t.Errorf("read: got pages of %v rows and %v, want [1 3 1]", lengths, err)
	}
	command, _ := write.With(statemachine.Paging{})
	transaction := txn.Txn{Parts: []txn.Part{{IsRead: true, Command: query.Command}}}
	for name, entry := range map[string][]byte{"write": command.Command, "read in a transaction": transaction.Append(nil)} {
		lengths = nil
		applyAtSecond(t, m, 1, 1, entry)
		if !slices.Equal(lengths, []int{5}) {
			t.Errorf("%s: got pages of %v rows, want [5]", name, lengths)
		}
	}
}

func TestPageSizeIsLimitedOnlyInPagedReads(t *testing.T) {
	type (
		args   struct{ Paging statemachine.Paging }
		result struct{ Pages []statemachine.Page[int] }
	)
	index := statemachine.Index("all", rosterNames, func(string) statemachine.Key { return nameKey("all") })
	rows := 0
	readPage := func(s *roster) error {
		page, err := index.Page(s, nameKey("all"), statemachine.Paging{})
		rows = len(page.Rows)
		return err
	}
	takesPaging := statemachine.Read("takes", func(s *roster, _ args) (bool, error) { return true, readPage(s) })
	returnsPage := statemachine.Read("returns", func(s *roster, _ bool) (result, error) { return result{}, readPage(s) })
	plain := statemachine.Read("plain", func(s *roster, _ bool) (bool, error) { return true, readPage(s) })

	m, text := newRuleMachine(t, index, takesPaging, returnsPage, plain), strings.Repeat("x", 2<<20)
	for id := range 3 {
		_ = stateIn[roster](m).Names.Put(id, text) // the index is not unique
	}

	rowsOf := func(query statemachine.Request, err error) int {
		if err == nil {
			_, err = m.Query(query.Command)
		}
		if err != nil {
			t.Fatal(err)
		}
		return rows
	}
	got := []int{rowsOf(takesPaging.With(args{})), rowsOf(plain.With(true)), rowsOf(returnsPage.With(true))}
	if want := []int{2, 3, 2}; !slices.Equal(got, want) {
		t.Errorf("got pages of %v rows, want %v", got, want)
	}
}
