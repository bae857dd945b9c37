// Seats is a fault-tolerant seat reservation service.
package main

import (
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(server.Typed(seats.New, seats.Reserve, seats.Holder)) }
