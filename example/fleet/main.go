// Fleet is a control plane that assigns jobs to workers.
package main

import (
	"github.com/connectraft/connect/example/fleet/fleet"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(server.Typed(fleet.New, fleet.Declarations...)) }
