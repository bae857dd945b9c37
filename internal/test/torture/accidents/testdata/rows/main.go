// Rows is the service of TestPowerLoss. No write is idempotent, so one that is lost, repeated or partly applied changes the sum.
package main

import (
	"github.com/connectraft/connect/server"
	sm "github.com/connectraft/connect/statemachine"
)

type row struct {
	Value   int
	Padding []byte
}

type state struct {
	Rows   sm.Map[int, row]
	Writes int
}

type change struct {
	First, End, Step int
	Delete           bool
}

func write(s *state, _ sm.Meta, c change) (int, error) {
	s.Writes++
	for key := c.First; key < c.End; key += c.Step {
		if c.Delete {
			s.Rows.Delete(key)
		} else {
			s.Rows.Set(key, row{s.Rows.At(key).Value + s.Writes, make([]byte, 1000)})
		}
	}
	return s.Writes, nil
}

// sum returns the number of writes, the number of rows, and a checksum.
func sum(s *state, _ struct{}) ([]int, error) {
	total := 0
	for key, r := range s.Rows.All() {
		total += (key + 1) * r.Value
	}
	return []int{s.Writes, s.Rows.Len(), total}, nil
}

func main() {
	server.Main(server.Typed(func() *state { return new(state) }, sm.Write("write", write).Frees(), sm.Read("sum", sum)))
}
