// Kv is a replicated store of strings, hashes, lists, sets, sorted sets and streams that speaks the Redis protocol. The page
// example/kv/README.md has its commands.
package main

import "github.com/connectraft/connect/server"

func main() { server.Main(service()) }

// service serves the commands. Each group has a store of its own.
func service() server.Service { return server.RESPDatabases(databaseCount, newGroup, specs()...) }

func newGroup(uint64) (server.DatabaseMachine, error) { return newStore(), nil }
