package main

import (
	"github.com/connectraft/connect/server"

	"store/kv"
)

func main() { server.Main(server.New(kv.New)) }
