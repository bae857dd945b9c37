// Kv is a replicated store of strings, hashes, lists, sets, sorted sets and streams that speaks the Redis protocol. The page
// docs/kv.md has its commands.
package main

import (
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func main() { server.Main(service()) }

// service serves the commands. Each group has a store of its own, which SELECT chooses.
func service() server.Service { return server.RESPGroups(newGroup, specs()...) }

func newGroup(uint64) (statemachine.StateMachine[server.Command, any], error) {
	return newStore(), nil
}
