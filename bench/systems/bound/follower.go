package main

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"

	"github.com/connectraft/connect/bench/state"
)

type follower struct {
	log   *log
	conn  net.Conn
	state state.State
}

// run writes and fsyncs the received records in batches, and sends one cumulative acknowledgement per batch.
func (f *follower) run() {
	in := bufio.NewReaderSize(f.conn, 1<<20)
	var acknowledged [8]byte
	for number := uint64(0); ; {
		var records []byte
		var starts []int
		for len(starts) == 0 || in.Buffered() >= headerBytes {
			header, err := in.Peek(headerBytes)
			if err != nil {
				return // closed
			}
			start := len(records)
			starts = append(starts, start)
			records = append(records, make([]byte, binary.LittleEndian.Uint32(header))...)
			must(io.ReadFull(in, records[start:]))
		}
		must(0, f.log.append(records))
		number += uint64(len(starts))
		binary.LittleEndian.PutUint64(acknowledged[:], number)
		must(f.conn.Write(acknowledged[:]))
		for i, start := range starts {
			end := len(records)
			if i+1 < len(starts) {
				end = starts[i+1]
			}
			f.state.Apply(decodeRecord(records[start:end])...)
		}
	}
}
