// Notes counts notes. The linker flag -X main.forbidden=WORD makes it stricter without declaring a version.
package main

import (
	"errors"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var forbidden string

func add(count *int, _ statemachine.Meta, note string) (int, error) {
	if note == forbidden {
		return 0, errors.New("forbidden")
	}
	*count++
	return *count, nil
}

func main() {
	server.Main(server.Typed(func() *int { return new(int) }, statemachine.Write("add", add),
		statemachine.Read("count", func(count *int, _ struct{}) (int, error) { return *count, nil })))
}
