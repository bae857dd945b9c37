package main

import (
	"io"
	"net"
)

// reads asks a follower whether the leader still leads, once for all reads that wait. That makes them linearizable.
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
	var question [16]byte
	for {
		waiting := r.waiting.take()
		if waiting == nil {
			return
		}
		must(r.conn.Write(question[:]))
		must(io.ReadFull(r.conn, question[:]))
		for _, confirmed := range waiting {
			close(confirmed)
		}
	}
}

// echo answers the questions.
func echo(conn net.Conn) { _, _ = io.Copy(conn, conn) } // until it is closed
