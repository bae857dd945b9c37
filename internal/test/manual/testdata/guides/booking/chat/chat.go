// Package chat is the example of watches.md.
package chat

import (
	"context"

	"github.com/connectraft/connect/statemachine"
)

type Message struct{ Room, Text string }

type Chat struct{ Messages statemachine.Feed[Message] }

func New() *Chat { return new(Chat) }

func (s *Chat) post(meta statemachine.Meta, m Message) (offset uint64, err error) {
	return s.Messages.Append(meta, m.Room, m, statemachine.Retention{Count: 1000}), nil
}

func messages(s *Chat) *statemachine.Feed[Message] { return &s.Messages }

var (
	Post = statemachine.Write("post", (*Chat).post)
	Feed = statemachine.ReadFeed("feed", messages)
)

func follow(ctx context.Context, c statemachine.Streamer, show func(Message)) error {
	for event, err := range Feed.Events(ctx, c, statemachine.FeedArgs{Topic: "lobby"}) {
		if err != nil {
			return err
		}
		show(event.Data)
	}
	return nil
}
