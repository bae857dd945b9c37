// Lock serves expiring locks with fencing tokens.
package main

import (
	"github.com/connectraft/connect/example/lock/lock"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(server.Typed(lock.New, lock.Lease, lock.Acquire, lock.Holder)) }
