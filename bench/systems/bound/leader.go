package main

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"

	"github.com/connectraft/connect/bench/state"
)

// command is a pending write. Its channel is closed once it is applied.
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
	records [][]*command // uncommitted records, oldest first
	applied uint64       // number of the last committed record
	synced  [3]uint64    // last record that each replica has fsynced
}

func newLeader(l *log) *leader {
	return &leader{log: l, waiting: newQueue[*command](), reads: reads{waiting: newQueue[chan struct{}]()}}
}

// write replicates a command, and blocks until it is applied.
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

// receive reads a follower's acknowledgements. Each is the total number of records that the follower has fsynced.
func (l *leader) receive(replica int) {
	var number [8]byte
	for {
		if _, err := io.ReadFull(l.followers[replica-1], number[:]); err != nil {
			return // closed
		}
		l.acknowledge(replica, binary.LittleEndian.Uint64(number[:]))
	}
}

// acknowledge records a replica's progress, and applies the records that a quorum has fsynced.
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

// close must not be called while requests are in flight.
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

// must panics on an error, because any I/O error invalidates the measurement.
func must(_ int, err error) {
	if err != nil {
		panic(err)
	}
}
