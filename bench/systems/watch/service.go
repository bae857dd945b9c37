package main

import "github.com/connectraft/connect/statemachine"

// state is a Map of plain values, so a write invalidates only the watches on its key.
type state struct{ statemachine.Map[int, cell] }

type cell struct {
	Change int // highest sequence number applied
	Bumps  int // number of background writes
}

type changeArgs struct{ Key, Number int }

type getArgs struct{ Key int }

var (
	change = statemachine.Write("change", func(s *state, _ statemachine.Meta, a changeArgs) (bool, error) {
		c := s.At(a.Key)
		c.Change = max(c.Change, a.Number) // concurrent changes may be applied in any order
		s.Set(a.Key, c)
		return true, nil
	})
	bump = statemachine.Write("bump", func(s *state, _ statemachine.Meta, key int) (bool, error) {
		c := s.At(key)
		c.Bumps++
		s.Set(key, c)
		return true, nil
	})
	get = statemachine.Read("get", func(s *state, a getArgs) (cell, error) {
		return s.At(a.Key), nil
	})
)
