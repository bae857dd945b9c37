package main

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/connectraft/connect/bench/state"
)

// command waits until it is applied.
type command struct {
	data    []byte
	applied chan struct{}
}

type leader struct {
	log        *log
	state      state.State
	followers  [2]net.Conn
	reads      reads
	waiting    *queue[*command]
	goroutines sync.WaitGroup

	mu      sync.Mutex
	records [][]*command // not committed yet
	applied uint64       // number of the last committed record
	synced  [3]uint64    // number of the last record that each replica has synced
}

func newLeader(l *log) *leader {
	return &leader{log: l, waiting: newQueue[*command](), reads: reads{waiting: newQueue[chan struct{}]()}}
}

// write returns when a command is applied.
func (l *leader) write(data []byte) {
	c := &command{data, make(chan struct{})}
	l.waiting.add(c)
	<-c.applied
}

func (l *leader) run() {
	var buffer []byte
	for number := uint64(1); ; number++ {
		commands := l.waiting.take()
		if commands == nil {
			return
		}
		l.mu.Lock()
		l.records = append(l.records, commands)
		l.mu.Unlock()
		buffer = appendRecord(buffer[:0], commands)
		for _, follower := range l.followers {
			must(follower.Write(buffer))
		}
		must(0, l.log.append(buffer))
		l.acknowledge(0, number)
	}
}

// receive takes the acknowledgements of a follower: the number of records that it has synced.
func (l *leader) receive(replica int) {
	var number [8]byte
	for {
		if _, err := io.ReadFull(l.followers[replica-1], number[:]); err != nil {
			return // closed
		}
		l.acknowledge(replica, binary.LittleEndian.Uint64(number[:]))
	}
}

// acknowledge notes what a replica has synced, and applies what two of the three have.
func (l *leader) acknowledge(replica int, number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.synced[replica] = number
	ordered := l.synced
	slices.Sort(ordered[:])
	for ; l.applied < ordered[1]; l.applied++ {
		commands := l.records[0]
		l.records = l.records[1:]
		data := make([][]byte, len(commands))
		for i, c := range commands {
			data[i] = c.data
		}
		l.state.Apply(data...)
		for _, c := range commands {
			close(c.applied)
		}
	}
}

// close is called when nothing is under way.
func (l *leader) close() error {
	l.waiting.close()
	l.reads.waiting.close()
	for _, conn := range []net.Conn{l.followers[0], l.followers[1], l.reads.conn} {
		if err := conn.Close(); err != nil {
			return err
		}
	}
	l.goroutines.Wait()
	return nil
}

// must panics on an error: a run with errors is no valid bound.
func must(_ int, err error) {
	if err != nil {
		panic(err)
	}
}
