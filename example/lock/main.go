// Lock is a service of expiring locks, with fencing tokens that keep out owners whose lease has ended.
package main

import (
	"github.com/connectraft/connect/example/lock/lock"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(server.Typed(lock.New, lock.Acquire, lock.Release, lock.Holder)) }
