package server_test

import (
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// dueDay is written without its time of day, which a snapshot keeps only from level 15.
type dueDay time.Time

func (d dueDay) MarshalText() ([]byte, error) { return []byte(time.Time(d).Format(time.DateOnly)), nil }

func (d *dueDay) UnmarshalText(text []byte) error {
	day, err := time.Parse(time.DateOnly, string(text))
	*d = dueDay(day)
	return err
}

// dueLoan has snapshots that block.
type dueLoan struct{ Due dueDay }

func (*dueLoan) Freeze() func(io.Writer) error { return nil }

func TestSnapshotFromBeforeTheActivationIsReplaced(t *testing.T) {
	t.Parallel()
	due := time.Date(2027, time.March, 1, 13, 0, 0, 0, time.UTC)
	lend := statemachine.Write("lend", func(s *dueLoan, _ statemachine.Meta, _ bool) (bool, error) {
		s.Due = dueDay(due)
		return true, nil
	})
	isExact := statemachine.Read("exact", func(s *dueLoan, _ bool) (bool, error) { return due.Equal(time.Time(s.Due)), nil })
	service := func() server.Service { return server.Typed(func() *dueLoan { return new(dueLoan) }, lend, isExact) }

	nettest.Virtual(t, func(t *testing.T) {
		c := newConfiguredCluster(t, func(cfg *config.Config) { cfg.Upgrade.Hold = cfg.Node.ID == 3 }, service)
		if _, err := lend.Call(t.Context(), c.servers[0], true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for _, s := range c.servers[:2] {
			if _, err := s.Node().Group(1).Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
		}

		c.configs[2].Upgrade.Hold = false
		c.restart(2, service)
		time.Sleep(10 * time.Second) // virtual time, without writes
		if index := c.servers[2].Node().Group(1).Status().SnapshotIndex; index != 0 {
			t.Errorf("member 3 had no snapshot to replace, but has one at index %d", index)
		}

		for i := range c.servers {
			c.restart(i, service)
			if got, err := isExact.Call(t.Context(), c.servers[i], true); !got || err != nil {
				t.Errorf("member %d: exact = %t, %v", i+1, got, err)
			}
		}
	})
}
