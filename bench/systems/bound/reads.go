package main

import (
	"io"
	"net"
)

// reads models the cost of ReadIndex: each batch of pending reads waits for one round trip to a follower.
type reads struct {
	conn    net.Conn
	waiting *queue[chan struct{}]
}

// confirm returns after a round trip to the follower that started after this call.
func (r *reads) confirm() {
	confirmed := make(chan struct{})
	r.waiting.add(confirmed)
	<-confirmed
}

func (r *reads) run() {
	var heartbeat [16]byte
	for {
		waiting := r.waiting.take()
		if waiting == nil {
			return
		}
		must(r.conn.Write(heartbeat[:]))
		must(io.ReadFull(r.conn, heartbeat[:]))
		for _, confirmed := range waiting {
			close(confirmed)
		}
	}
}

// echo is the follower's side of the round trip. It runs until conn is closed.
func echo(conn net.Conn) { _, _ = io.Copy(conn, conn) }
