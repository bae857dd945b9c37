// Package notes is the example of paging and of compare-and-swap in services.md.
package notes

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/connectraft/connect/statemachine"
)

type Note struct {
	Revision uint64 // 0 if absent
	Text     string
}

type State struct {
	Notes    statemachine.Map[string, Note]
	Revision uint64
}

func (s *State) list(paging statemachine.Paging) (statemachine.Page[statemachine.KeyValue[string, Note]], error) {
	return s.Notes.Page(paging)
}

type SwapArgs struct {
	Key  string
	Note Note
}

var ErrConflict = statemachine.NewError("CONFLICT", "the note has changed")

func (s *State) swap(_ statemachine.Meta, a SwapArgs) (Note, error) {
	if current := s.Notes.At(a.Key); current.Revision != a.Note.Revision {
		return current, ErrConflict
	}
	s.Revision++ // never reused, even after a delete
	s.Notes.Set(a.Key, Note{s.Revision, a.Note.Text})
	return s.Notes.At(a.Key), nil
}

func Update(ctx context.Context, c statemachine.Caller, key string, change func(string) string) error {
	note, err := Get.Call(ctx, c, key)
	if err != nil {
		return err
	}
	for attempt := range 10 {
		note.Text = change(note.Text)
		note, err = Swap.Call(ctx, c, SwapArgs{key, note})
		if !errors.Is(err, ErrConflict) {
			break
		}
		time.Sleep(rand.N(time.Millisecond << attempt)) // so that competing clients take turns
	}
	return err
}

func (s *State) get(key string) (Note, error) { return s.Notes.At(key), nil }

func New() *State { return new(State) }

var (
	Get  = statemachine.Read("get", (*State).get)
	List = statemachine.Read("list", (*State).list)
	Swap = statemachine.Write("swap", (*State).swap)
)
