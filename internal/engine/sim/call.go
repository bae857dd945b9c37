package sim

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// call is a client request.
type call struct {
	drive.Call
	g     *group
	ended bool
	done  func(drive.Result, error)
}

// Notify delivers the result to the client.
func (c *call) Notify(*drive.Call) {
	if c.ended {
		c.g.w.violated("outcome", "a call to group %d on node %d completed twice, the second time with %v", c.g.id, c.g.p.h.id, c.Err)
	}
	c.ended = true
	c.done(c.Result, c.Err)
}

// submit submits a call to the group, like Group.Go and Group.GoRead in package node.
func (g *group) submit(c *call, read bool) {
	err := g.drive.Check(&c.Call, !read)
	if err == nil {
		err = g.Reserve(&c.Call)
	}
	switch {
	case err != nil:
		c.Reject(err)
	case read:
		g.drive.Read(&c.Call)
	default:
		g.drive.Propose(&c.Call)
	}
}

// inSession is the client's state for a command in a session.
type inSession struct {
	session, sequence, acked uint64
	uncertain                bool // a submission may have been applied
}

// finalError returns the error for a command that the client abandons.
func (p *inSession) finalError(err error) error {
	if !p.uncertain || errors.Is(err, drive.ErrUnknown) {
		return err
	}
	return fmt.Errorf("%w: an earlier submission may have been applied: %w", drive.ErrUnknown, err)
}
