package main

import (
	"fmt"
	"os"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// row has three indexed fields, and one for the index that is added later.
type row struct {
	ID           uint64
	Name, Owner  string
	Status, Pool int
}

func newRow(id uint64, status int) row {
	scattered := id * 0x9e3779b97f4a7c15
	return row{ID: id, Name: fmt.Sprintf("%016x", scattered), Owner: fmt.Sprint("owner", id%1000), Status: status, Pool: int(scattered >> 54)}
}

type state struct {
	Values  statemachine.Map[int, string]
	Rows    statemachine.Table[uint64, row]
	Indexes statemachine.Indexes
}

func newState() *state                               { return new(state) }
func rows(s *state) *statemachine.Table[uint64, row] { return &s.Rows }

type setArgs struct {
	Key   int
	Value string
}

type rowRange struct {
	First, Count uint64
	Status       int
}

// threeIndexes is a function because the nodes do not use these indexes, and a node does not start
// if its program has declared a unique index that the service lacks.
func threeIndexes() []statemachine.On[*state] {
	return []statemachine.On[*state]{
		statemachine.Index("name", rows, func(r row) statemachine.Key { return statemachine.NewKey(r.Name) }).Unique(),
		statemachine.Index("owner", rows, func(r row) statemachine.Key { return statemachine.NewKey(r.Owner) }),
		statemachine.Index("status", rows, func(r row) statemachine.Key { return statemachine.NewKey(r.Status) }),
	}
}

var (
	byPool = statemachine.Index("pool", rows, func(r row) statemachine.Key { return statemachine.NewKey(r.Pool) }).Since(2)

	set = statemachine.Write("set", func(s *state, _ statemachine.Meta, a setArgs) (struct{}, error) {
		s.Values.Set(a.Key, a.Value)
		return struct{}{}, nil
	})
	put = statemachine.Write("put", func(s *state, _ statemachine.Meta, a rowRange) (_ struct{}, err error) {
		for id := a.First; id < a.First+a.Count && err == nil; id++ {
			err = s.Rows.Put(id, newRow(id, a.Status))
		}
		return struct{}{}, err
	})
	probe = statemachine.Read("probe", func(s *state, pool int) (bool, error) {
		_, found, err := byPool.Get(s, statemachine.NewKey(pool))
		return found, err
	})
)

// serve runs a node. The marker file, once it exists, adds the index of version 2.
func serve(mode, marker string) {
	declared := []statemachine.On[*state]{set, put, probe}
	if mode == "atomic" {
		declared = append(declared, statemachine.Atomic[*state]())
	}
	if _, err := os.Stat(marker); err == nil {
		declared = append(declared, byPool)
	}
	server.Main(server.Typed(newState, declared...))
}
