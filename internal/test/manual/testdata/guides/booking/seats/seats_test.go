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
	for key, text := range messages.Range(room, room.End()) {
		number, _ := key.Part[int](1)
		fmt.Println(number, text) // "1 first", then "2 second"
	}
	fmt.Println(messages.DeleteFrom(room, room.End())) // 2
	// Output:
	// 1 first
	// 2 second
	// 2
}
