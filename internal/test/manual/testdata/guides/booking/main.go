package main

import (
	"github.com/connectraft/connect/server"

	"booking/seats"
)

func main() { server.Main(server.Typed(seats.New, seats.Reserve, seats.Holder)) }
