package smtest_test

import (
	"context"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

func seatsService() server.Service { return server.Typed(seats.New, seats.Reserve, seats.Holder) }

// TestCluster kills the leader, partitions the next one, and checks that no write is lost.
func TestCluster(t *testing.T) {
	t.Parallel()
	c := smtest.NewCluster(t, seatsService(), 3)
	reserve := func(seat string) {
		t.Helper()
		session, err := c.Client().OpenSession(t.Context())
		if err != nil {
			t.Fatalf("%v\n%v", err, c)
		}
		args := seats.ReserveArgs{Seat: seat, Who: "ann", For: time.Hour}
		if _, err := seats.Reserve.Call(t.Context(), session, args); err != nil {
			t.Fatalf("%v\n%v", err, c)
		}
	}
	reserve("1A")
	first := c.Leader()
	c.Kill(first)
	reserve("2B")
	c.Start(first)
	c.WaitReady(first)
	second := c.Leader()
	c.Partition(second)
	if err := waittest.Until(c.String, func() bool { return !c.Server(second).IsLeader() }); err != nil {
		t.Fatalf("the partitioned leader did not step down: %v", err)
	}
	reserve("3C")
	c.Heal()
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	for id := range uint64(3) {
		c.WaitReady(id + 1)
		for _, seat := range []string{"1A", "2B", "3C"} {
			if h, err := seats.Holder.Call(ctx, c.Server(id+1), seat); err != nil || h.Who != "ann" {
				t.Errorf("node %d: seat %s: %v, %v", id+1, seat, h, err)
			}
		}
	}
	if size := tempDirBytes(t); size == 0 || size >= 150e6 {
		t.Errorf("the nodes store %d bytes, want some, and less than 150 MB", size)
	}
}

// tempDirBytes returns the size of the files in all temporary directories of the test. It ignores files that are removed concurrently.
func tempDirBytes(t *testing.T) (size int64) {
	_ = filepath.Walk(filepath.Dir(t.TempDir()), func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return nil
	})
	return size
}

func drawSeats(r *rand.Rand) (statemachine.Request, error) {
	return seats.Reserve.With(seats.ReserveArgs{Seat: string(rune('A' + r.IntN(5))), Who: string(rune('x' + r.IntN(3))),
		For: time.Duration(r.IntN(10)) * time.Second})
}
