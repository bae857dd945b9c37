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

// twoNames has one counter under two names. Its snapshots block.
type twoNames struct{ First, Second *int }

func (*twoNames) Freeze() func(io.Writer) error { return nil }

func TestSnapshotFromBeforeTheActivationIsReplaced(t *testing.T) {
	t.Parallel()
	share := statemachine.Write("share", func(s *twoNames, _ statemachine.Meta, _ bool) (bool, error) {
		s.First = new(int)
		s.Second = s.First
		return true, nil
	})
	isShared := statemachine.Read("shared", func(s *twoNames, _ bool) (bool, error) { return s.First == s.Second, nil })
	service := func() server.Service { return server.Typed(func() *twoNames { return new(twoNames) }, share, isShared) }

	nettest.Virtual(t, func(t *testing.T) {
		c := newConfiguredCluster(t, func(cfg *config.Config) { cfg.Upgrade.Hold = cfg.Node.ID == 3 }, service)
		if _, err := share.Call(t.Context(), c.servers[0], true); err != nil {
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
			if got, err := isShared.Call(t.Context(), c.servers[i], true); !got || err != nil {
				t.Errorf("member %d: shared = %t, %v", i+1, got, err)
			}
		}
	})
}
