// Queue serves a job queue whose workers wait without polling. The worker directory contains a sample worker.
package main

import (
	"github.com/connectraft/connect/example/queue/queue"
	"github.com/connectraft/connect/server"
)

func main() {
	service := server.Typed(queue.New, queue.Lease, queue.Submit, queue.Claim, queue.Finish, queue.Size)
	server.Main(service.WithGauge("queue_depth", "Number of unfinished jobs.", queue.Size))
}
