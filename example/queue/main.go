// Queue serves a job queue whose workers wait without polling. The worker directory contains a sample worker.
package main

import (
	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/server"
)

func main() {
	server.Main(server.Typed(queue.New, queue.Submit, queue.Claim, queue.Renew, queue.Finish, queue.Size))
}
