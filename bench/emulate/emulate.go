// Package emulate gives servers on one machine the delays of separate disks and of a network between them. It requires Linux.
//
// Links are TCP proxies, so they have no packet loss or congestion control. An fsync only waits, and does not reach the disk.
package emulate

import (
	"runtime"
	"sync/atomic"
	"time"
)

// serversMax is the size of the largest cluster.
const serversMax = 8

// Machines holds the conditions of each server. Its methods are safe for concurrent use, and it runs until the process exits.
type Machines struct {
	roundTrip time.Duration
	// processes returns the process ID of each server.
	processes func() []int
	each      [serversMax]machine
}

type machine struct {
	fsync          atomic.Int64 // a time.Duration
	extraRoundTrip atomic.Int64 // likewise
	isCutOff       atomic.Bool
}

// Start delays the fsyncs of this process, and of all that it starts from now on. It may be called only once.
func Start(roundTrip, fsync time.Duration, processes func() []int) (*Machines, error) {
	m := &Machines{roundTrip: roundTrip, processes: processes}
	for i := range m.each {
		m.SetFsync(i, fsync)
	}

	// A goroutine in sleepUntil holds its GOMAXPROCS slot until the scheduler reclaims it, which would delay the others.
	runtime.GOMAXPROCS(max(16, runtime.GOMAXPROCS(0)))
	return m, m.interceptFsyncs()
}

// SetFsync sets the duration of a server's fsyncs from now on.
func (m *Machines) SetFsync(server int, d time.Duration) { m.each[server].fsync.Store(int64(d)) }

// SlowDownLinks adds to the round trips between a server and its peers.
func (m *Machines) SlowDownLinks(server int, by time.Duration) {
	m.each[server].extraRoundTrip.Store(int64(by))
}

// CutOff discards all further data between a server and its peers, without closing a connection.
func (m *Machines) CutOff(server int) { m.each[server].isCutOff.Store(true) }
