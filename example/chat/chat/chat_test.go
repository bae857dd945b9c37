package chat_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/connectraft/connect/example/chat/chat"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func draw(r *rand.Rand) (statemachine.Request, error) {
	name := func() string { return string(rune('a' + r.IntN(8))) }
	switch r.IntN(10) {
	case 0:
		return chat.Room.With(chat.Query{Name: name(), Before: r.IntN(20)})
	case 1:
		return chat.Author.With(chat.Query{Name: name(), Before: r.IntN(20)})
	case 2: // Long texts let the recorded history detect a new length limit.
		return chat.Post.With(chat.Draft{Room: "long", Author: "long", Text: strings.Repeat("x", r.IntN(1000))})
	}
	return chat.Post.With(chat.Draft{Room: name(), Author: name(), Text: strings.Repeat("x", r.IntN(5))})
}

func TestState(t *testing.T) { smtest.Check(t, chat.New, draw) }

func TestHistory(t *testing.T) {
	smtest.History(t, server.Typed(chat.New, chat.Post, chat.Room, chat.Author), draw)
}

func TestPaging(t *testing.T) {
	s := smtest.NewService(t, chat.New, chat.Post, chat.Room)
	for range 40 {
		for _, room := range []string{"gopher", "go"} {
			if _, err := chat.Post.Call(t.Context(), s, chat.Draft{Room: room, Author: "ann", Text: "hi"}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, want := range []struct{ before, newest, next int }{{0, 80, 42}, {42, 40, 0}} {
		p, err := chat.Room.Call(t.Context(), s, chat.Query{Name: "go", Before: want.before})
		if err != nil || len(p.Messages) != 20 || p.Messages[0].ID != want.newest || p.Next != want.next {
			t.Errorf("got %+v, %v; want 20 messages and %+v", p, err, want)
		}
	}
}
