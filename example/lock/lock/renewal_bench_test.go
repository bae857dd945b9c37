//go:build unix

package lock_test

import (
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// BenchmarkRenewal compares the CPU time of a renewal with that of a write to a Map in a service without
// leases. Each service has 10,000 keys and three nodes. The time includes the client, which has 64 writes in flight.
func BenchmarkRenewal(b *testing.B) {
	const keys, writers = 10_000, 64
	type args = statemachine.LeaseArgs[string]
	type leased struct {
		Locks statemachine.Leases[string, struct{}]
	}
	type plain struct {
		Rows statemachine.Map[string, uint64]
	}

	lease := statemachine.Lease("lock", func(s *leased) *statemachine.Leases[string, struct{}] { return &s.Locks }, time.Hour, nil)
	grant := statemachine.Write("grant", func(s *leased, meta statemachine.Meta, key string) (uint64, error) {
		g, err := s.Locks.Grant(meta, key, struct{}{}, "")
		return g.Token, err
	})
	set := statemachine.Write("set", func(s *plain, _ statemachine.Meta, a args) (struct{}, error) {
		s.Rows.Set(a.Key, a.Token)
		return struct{}{}, nil
	})
	leasing := servertest.Start(b, server.Typed(func() *leased { return new(leased) }, lease, grant), 3).Client(nil)
	writing := servertest.Start(b, server.Typed(func() *plain { return new(plain) }, set), 3).Client(nil)

	// forEach calls write for every key, and returns the CPU time of the process.
	held := make([]args, keys)
	forEach := func(write func(a *args) error) time.Duration {
		start := processTime(b)
		var running sync.WaitGroup
		for first := range writers {
			running.Go(func() {
				for i := first; i < keys; i += writers {
					if err := write(&held[i*7919%keys]); err != nil { // scatters the keys
						b.Error(err)
						return
					}
				}
			})
		}
		running.Wait()
		return processTime(b) - start
	}
	for i := range held {
		held[i].Key = "key-" + strconv.Itoa(i)
	}
	forEach(func(a *args) (err error) { a.Token, err = grant.Call(b.Context(), leasing, a.Key); return err })

	var renewals, writes time.Duration
	for b.Loop() {
		renewals += forEach(func(a *args) error { _, err := lease.Renew.Call(b.Context(), leasing, *a); return err })
		writes += forEach(func(a *args) error { _, err := set.Call(b.Context(), writing, *a); return err })
	}
	b.ReportMetric(float64(renewals)/float64(b.N*keys), "cpu-ns/renewal")
	b.ReportMetric(float64(writes)/float64(b.N*keys), "cpu-ns/write")
	b.ReportMetric(float64(renewals)/float64(writes), "renewal/write")
}

func processTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
