package server_test

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

type Queue struct {
	Jobs statemachine.Map[uint64, string]
}

func NewQueue() *Queue { return new(Queue) }

func (q *Queue) depth(struct{}) (int, error) { return q.Jobs.Len(), nil }

var Depth = statemachine.Read("depth", (*Queue).depth).AllShards()

func ExampleService_WithGauge() {
	service := server.Typed(NewQueue, Depth) // and the other commands
	server.Main(service.WithGauge("queue_depth", "Number of waiting jobs.", Depth))
}

func ExampleService_WithMetrics() {
	service := server.Typed(NewQueue, Depth)
	sent := prometheus.NewCounter(prometheus.CounterOpts{Name: "mails_sent_total", Help: "Mails sent by this node."})
	server.Main(service.WithMetrics(sent))
}
