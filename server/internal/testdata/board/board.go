// Package board is a message board that rejects spam from version 2 on.
package board

import (
	"fmt"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// ErrSpam rejects a message.
var ErrSpam = statemachine.NewError("SPAM", "spam is not allowed")

// State is the state in memory. Text holds the messages, and a marker for each upgrade.
type State struct{ Text string }

// storage lets the same commands run in memory and on disk.
type storage[S any] struct {
	get func(S) string
	set func(S, string) error
}

var (
	key    = []byte("board")
	memory = storage[*State]{func(s *State) string { return s.Text }, func(s *State, text string) error { s.Text = text; return nil }}
	disk   = storage[*bbolt.Tx]{
		func(tx *bbolt.Tx) string { return string(tx.Bucket(key).Get(key)) },
		func(tx *bbolt.Tx, text string) error { return tx.Bucket(key).Put(key, []byte(text)) },
	}
)

// Clients use these commands with either storage.
var (
	Post = statemachine.Write("post", memory.post)
	List = statemachine.Read("list", memory.list)
)

func (st storage[S]) post(s S, m statemachine.Meta, text string) (string, error) {
	if m.Version >= 2 && strings.HasPrefix(text, "spam") {
		return "", ErrSpam
	}
	message := fmt.Sprintf("[%s v%d g%d]", text, m.Version, m.Group)
	return message, st.set(s, st.get(s)+message)
}

func (st storage[S]) list(s S, _ struct{}) (string, error) { return st.get(s), nil }

func (st storage[S]) upgrade(s S, m statemachine.Meta) error {
	if st.get(s) == "" {
		return nil
	}
	return st.set(s, fmt.Sprintf("%s(%d)", st.get(s), m.Version))
}

func (st storage[S]) declare(oldest, newest int) []statemachine.On[S] {
	all := []statemachine.On[S]{statemachine.Write("post", st.post), statemachine.Read("list", st.list)}
	if oldest > 1 {
		all = append(all, statemachine.Oldest[S](oldest))
	}
	for version := oldest + 1; version <= newest; version++ {
		all = append(all, statemachine.Upgrade(version, st.upgrade))
	}
	return all
}

// Service returns the service with a range of versions. kind is "memory" or "disk".
func Service(kind string, oldest, newest int) server.Service {
	if kind == "disk" {
		return server.OnDisk(bolt.Buckets(string(key)), disk.declare(oldest, newest)...)
	}
	return server.Typed(func() *State { return new(State) }, memory.declare(oldest, newest)...)
}
