// Package chat stores messages, and lists them by room or by author. Version 2 limits their length and counts them.
package chat

import (
	"cmp"
	"math"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// The commands of the service.
var (
	Post   = statemachine.Write("post", (*State).post)
	Room   = statemachine.Read("room", func(s *State, q Query) (Page, error) { return s.page(&s.ByRoom, q) })
	Author = statemachine.Read("author", func(s *State, q Query) (Page, error) { return s.page(&s.ByAuthor, q) })
	Count  = statemachine.Read("count", (*State).count)
)

// Version2 becomes active once every member runs this binary.
var Version2 = statemachine.Upgrade(2, (*State).countMessages)

// ErrEmpty rejects an incomplete message.
var ErrEmpty = statemachine.NewError("EMPTY", "a message needs a room, an author and a text")

// ErrTooLong rejects a text that exceeds maxTextBytes.
var ErrTooLong = statemachine.NewError("TOOLONG", "a message is limited to 500 bytes")

const (
	pageSize     = 20
	maxTextBytes = 500
)

// State holds the messages by ID. The indexes map (room, ID) and (author, ID) to the ID.
type State struct {
	Messages         statemachine.Map[int, Message]
	ByRoom, ByAuthor statemachine.Map[statemachine.Key, int]
	// Counts holds the number of messages per room. It is empty before version 2. New fields must come last.
	Counts statemachine.Map[string, int]
}

// New returns an empty state.
func New() *State { return new(State) }

// Draft is a message to post.
type Draft struct{ Room, Author, Text string }

// Message is a posted message.
type Message struct {
	ID                 int
	Time               time.Time
	Room, Author, Text string
}

func (s *State) post(m statemachine.Meta, d Draft) (id int, err error) {
	if d.Room == "" || d.Author == "" || d.Text == "" {
		return 0, ErrEmpty
	}
	// Nodes replay old posts with this code. Without the version check, they would drop long messages that version 1 accepted.
	if m.Version >= 2 {
		if len(d.Text) > maxTextBytes {
			return 0, ErrTooLong
		}
		s.Counts.Set(d.Room, s.Counts.At(d.Room)+1)
	}
	id = s.Messages.Len() + 1 // unique, because messages are never deleted
	s.Messages.Set(id, Message{ID: id, Time: m.Time, Room: d.Room, Author: d.Author, Text: d.Text})
	s.ByRoom.Set(statemachine.NewKey(d.Room, id), id)
	s.ByAuthor.Set(statemachine.NewKey(d.Author, id), id)
	return id, nil
}

// countMessages fills Counts. Every replica runs it at the log entry that activates version 2.
func (s *State) countMessages(statemachine.Meta) error {
	for _, message := range s.Messages.All() {
		s.Counts.Set(message.Room, s.Counts.At(message.Room)+1)
	}
	return nil
}

func (s *State) count(room string) (int, error) { return s.Counts.At(room), nil }

// Query selects the messages of a room or an author whose IDs are below Before, or the latest if Before is 0.
type Query struct {
	Name   string
	Before int
}

// Page lists messages, newest first. Next is the Query.Before of the next page, or 0 on the last page.
type Page struct {
	Messages []Message
	Next     int
}

func (s *State) page(index *statemachine.Map[statemachine.Key, int], q Query) (p Page, err error) {
	from, to := statemachine.NewKey(q.Name), statemachine.NewKey(q.Name, cmp.Or(q.Before, math.MaxInt))
	ids, err := index.PageRange(from, to, statemachine.Paging{Limit: pageSize, Backward: true})
	for _, row := range ids.Rows {
		p.Messages = append(p.Messages, s.Messages.At(row.Value))
	}
	if ids.Next != "" {
		p.Next = p.Messages[len(p.Messages)-1].ID
	}
	return p, err
}
