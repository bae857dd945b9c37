package chat_test

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/connectraft/connect/example/chat/v2/chat"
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
	case 3:
		return chat.Count.With(name())
	}
	return chat.Post.With(chat.Draft{Room: name(), Author: name(), Text: strings.Repeat("x", r.IntN(5))})
}

// The history of version 1 was recorded by example/chat. Its replay fails if post ignores Meta.Version.
func TestHistory(t *testing.T) {
	smtest.History(t, server.Typed(chat.New, chat.Post, chat.Room, chat.Author, chat.Count, chat.Version2), draw)
}

func TestUpgrade(t *testing.T) {
	s := smtest.NewService(t, chat.New, chat.Post, chat.Count, chat.Version2)
	post := func(bytes int, want error) {
		t.Helper()
		_, err := chat.Post.Call(t.Context(), s, chat.Draft{Room: "go", Author: "ann", Text: strings.Repeat("x", bytes)})
		if !errors.Is(err, want) {
			t.Fatalf("post of %d bytes: got %v, want %v", bytes, err, want)
		}
	}
	post(501, nil)
	s.Activate(2)
	post(501, chat.ErrTooLong)
	post(500, nil)
	if count, err := chat.Count.Call(t.Context(), s, "go"); count != 2 || err != nil {
		t.Errorf("got %d, %v; want one message from each version", count, err)
	}
}
