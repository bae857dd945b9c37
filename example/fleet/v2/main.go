// V2 is version 2 of example/fleet, which lists jobs by pool. It can replace version 1 in a running cluster.
package main

import (
	"github.com/connectraft/connect/example/fleet/fleet"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func poolKey(j fleet.Job) statemachine.Key { return statemachine.NewKey(j.Pool) }

var byPool = statemachine.Index("pool", fleet.Jobs, poolKey).Since(2)

// PoolArgs are the arguments of ByPool.
type PoolArgs struct {
	Pool string
	statemachine.Paging
}

// ByPool lists the jobs of a pool.
var ByPool = statemachine.Read("by-pool", func(s *fleet.State, a PoolArgs) (fleet.Page, error) {
	return byPool.Page(s, statemachine.NewKey(a.Pool), a.Paging)
}).Since(2)

func main() { server.Main(server.Typed(fleet.New, append(fleet.Declarations, byPool, ByPool)...)) }
