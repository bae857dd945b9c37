package main

import (
	"context"
	"strings"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/statemachine"
)

type store struct {
	Values statemachine.Map[int, string]
}

// putArgs sets Count consecutive keys to one value, so that a short log can create a large state.
type putArgs struct {
	First, Count int
	Value        string
}

type keyRange struct{ First, End int }

var (
	put = statemachine.Write("put", func(s *store, _ statemachine.Meta, a putArgs) (struct{}, error) {
		for i := range a.Count {
			s.Values.Set(a.First+i, strings.Clone(a.Value)) // a state in memory must not share its values
		}
		return struct{}{}, nil
	})
	thin = statemachine.Write("thin", func(s *store, _ statemachine.Meta, keys keyRange) (struct{}, error) {
		for key := keys.First; key < keys.End; key++ {
			if key%trial.KeptEvery != 0 {
				s.Values.Delete(key)
			}
		}
		return struct{}{}, nil
	})
	get = statemachine.Read("get", func(s *store, key int) (string, error) { return s.Values.At(key), nil })
)

func (b *benchmark) dial(context.Context, int) (load.Conn, error) {
	return &trial.Caller{Do: func(ctx context.Context, r load.Request) (err error) {
		if r.IsRead {
			_, err = get.Call(ctx, b.client, r.Key)
		} else {
			_, err = put.Call(ctx, b.client, putArgs{r.Key, 1, string(r.Value)})
		}
		return err
	}}, nil
}
