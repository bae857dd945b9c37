package node_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// Member 3 initially announces no commands, like a release that cannot store session owners. Only sessions that are opened after its
// upgrade are restricted to their user.
func TestSessionsGetOwnersAfterTheLastMemberIsUpgraded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, ctx := announcingCluster(t), background(t)
		commands := c.options.Commands
		openAfterRestart := func(commands map[string]string) uint64 {
			c.stop(3)
			time.Sleep(100 * tick) // virtual time
			c.options.Commands = commands
			c.start(3)
			c.ready()
			time.Sleep(100 * tick)
			s, err := c.groups[1].OpenSession(idempotency.WithUser(ctx, "ann"))
			if err != nil {
				t.Fatal(err)
			}
			return s.ID()
		}
		before, after := openAfterRestart(nil), openAfterRestart(commands)
		for _, step := range []struct {
			user    string
			session uint64
			want    error
		}{{"ann", before, nil}, {"bob", before, nil}, {"ann", after, nil}, {"bob", after, node.ErrSessionExpired}} {
			for id, g := range c.groups {
				if _, err := private.Of(g).GoSession(step.user, step.session, 1, 0, number(1)).Wait(ctx); !errors.Is(err, step.want) {
					t.Errorf("%s uses session %d on node %d: got %v, want %v", step.user, step.session, id, err, step.want)
				}
			}
		}
	})
}
