// Queue is a queue of jobs whose workers wait without polling. The program in the directory worker is such a worker.
package main

import (
	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/server"
)

func main() {
	server.Main(server.Typed(queue.New, queue.Submit, queue.Claim, queue.Renew, queue.Finish, queue.Offers, queue.Size))
}
