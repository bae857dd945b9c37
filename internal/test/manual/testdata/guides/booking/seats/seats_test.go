package seats_test

import (
	"fmt"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"

	"booking/seats"
)

func TestAtomicServiceIsValid(t *testing.T) {
	service := server.Typed(seats.New, seats.Reserve, seats.Holder, statemachine.Atomic[*seats.State]())
	if _, err := service.NewMachine(); err != nil {
		t.Error(err)
	}
}

func Example_compositeKeys() {
	var messages statemachine.Map[statemachine.Key, string]
	messages.Set(statemachine.NewKey("lobby", 2), "second")
	messages.Set(statemachine.NewKey("lobby", 1), "first")
	messages.Set(statemachine.NewKey("office", 1), "elsewhere")

	room := statemachine.NewKey("lobby")
	for _, text := range messages.Range(room, room.End()) {
		fmt.Println(text) // "first", then "second"
	}
	// Output:
	// first
	// second
}
