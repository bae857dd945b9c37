package main

import (
	"io"
	"time"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type stamp struct{ at int64 }

func (s *stamp) Apply(statemachine.Meta, string) (int64, error) {
	s.at = time.Now().Unix() // want time.Now
	return s.at, nil
}

func (s *stamp) Query(string) (int64, error) {
	return time.Now().Unix() - s.at, nil // want time.Now
}

func (*stamp) Snapshot(io.Writer) error { return nil }
func (*stamp) Restore(io.Reader) error  { return nil }

// hidden is served through an interface.
type hidden struct{ statemachine.Snapshotter }

func (hidden) Apply(statemachine.Meta, int) (int64, error) {
	return time.Now().Unix(), nil // want time.Now
}

var (
	_ = server.New(func() *stamp { return new(stamp) })
	_ = server.New(func() statemachine.StateMachine[int, int64] { return hidden{} })
)
