package notes

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func TestUpdateRetriesConflicts(t *testing.T) { synctest.Test(t, testUpdateRetriesConflicts) }

func testUpdateRetriesConflicts(t *testing.T) {
	s := smtest.NewService(t, New, Get, List, Swap, statemachine.Atomic[*State]())

	// update appends "b". Before each of its first attempts, another client appends "a".
	update := func(key string, conflicts int) error {
		return Update(t.Context(), s, key, func(text string) string {
			if conflicts > 0 {
				conflicts--
				if err := Update(t.Context(), s, key, func(text string) string { return text + "a" }); err != nil {
					t.Fatal(err)
				}
			}
			return text + "b"
		})
	}
	if err := update("calm", 2); err != nil {
		t.Errorf("got %v after two conflicts, want success", err)
	}
	if err := update("busy", 100); !errors.Is(err, ErrConflict) {
		t.Errorf("got %v, want ErrConflict", err)
	}

	var got []string
	paging := statemachine.Paging{Limit: 1}
	for hasNext := true; hasNext; hasNext = paging.Cursor != "" {
		page, err := List.Call(t.Context(), s, paging)
		if err != nil {
			t.Fatal(err)
		}
		got, paging.Cursor = append(got, page.Rows[0].Key, page.Rows[0].Value.Text), page.Next
	}
	if want := []string{"busy", "aaaaaaaaaa", "calm", "aab"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestVet(t *testing.T) {
	smtest.Pedantic(t)
	smtest.Vet(t)
}
