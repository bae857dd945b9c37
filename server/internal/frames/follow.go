package frames

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/follow"
)

// subscribers are the reads that a connection follows. The reader adds and cancels them, and the writer takes their messages.
type subscribers struct {
	outbox *follow.Outbox

	// mu also covers the calls of the outbox, so that reads has the same ids as the outbox.
	mu struct {
		sync.Mutex
		reads map[uint64]commands.Admitted // by request id, without their commands
		grant access.Grant                 // the writer's copy of the login: checking a grant changes it
	}
}

// follow admits a read and adds its subscriber. It returns wire.OK, or the status and text of a refusal.
func (c *connection) follow(group *node.Group, f *wire.Frame) (wire.Status, string) {
	read, err := c.backend.Admit(f.Payload, commands.Read, c.login.grant.User())
	if err == nil {
		err = c.permit(commands.Read, read.Spec.Name)
	}
	if err != nil {
		return wire.Refused, err.Error()
	}
	s := c.subscribers.Load()
	if s == nil {
		s = &subscribers{outbox: c.backend.Follow.NewOutbox()}
		s.mu.reads = map[uint64]commands.Admitted{}
		c.subscribers.Store(s)
		c.replies <- outgoing{} // makes the writer look at c.subscribers
	}
	s.setGrant(c.login.grant)
	if err := s.add(follow.Subscription{Tag: f.ID, Group: group, Query: read.Command, Confirms: f.Confirms}, read); err != nil {
		failure := c.backend.Failure(err, commands.Read)
		return failure.Status, failure.Text
	}
	return wire.OK, ""
}

// lastMessage makes the reply with which a subscriber ends.
func (c *connection) lastMessage(id uint64, err error) wire.Frame {
	if errors.Is(err, node.ErrRefused) {
		c.mayProxy.Store(true)
	}
	failure := c.backend.Failure(err, commands.Read)
	return wire.Frame{ID: id, Kind: wire.Reply, Status: failure.Status, Payload: []byte(failure.Text)}
}

// add adds a subscriber, in the place of any with the same id.
func (s *subscribers) add(to follow.Subscription, read commands.Admitted) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.outbox.Subscribe(to); err != nil {
		s.cancelLocked(to.Tag)
		return err
	}
	read.Command = nil // the hub has a copy
	s.mu.reads[to.Tag] = read
	return nil
}

// cancel removes a subscriber, if there is one with the id. s may be nil.
func (s *subscribers) cancel(id uint64) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.cancelLocked(id)
	}
}

func (s *subscribers) cancelLocked(id uint64) {
	s.outbox.Cancel(id)
	delete(s.mu.reads, id)
}

// cancelAllLocked removes all subscribers, and returns their ids.
func (s *subscribers) cancelAllLocked() []uint64 {
	ids := slices.Collect(maps.Keys(s.mu.reads))
	for _, id := range ids {
		s.cancelLocked(id)
	}
	return ids
}

// close removes all subscribers, returns their ids, and refuses new ones.
func (s *subscribers) close() []uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outbox.Close()
	return s.cancelAllLocked()
}

// setGrant records whose rights the subscribers have from now on. s may be nil.
func (s *subscribers) setGrant(grant access.Grant) {
	if s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.grant = grant
	}
}

// checkRights removes all subscribers if their user may not read any more, and returns their ids and how many are left.
func (s *subscribers) checkRights(role func(*access.Grant) access.Role) (revoked []uint64, left int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if role(&s.mu.grant) == access.None {
		revoked = s.cancelAllLocked()
	}
	return revoked, len(s.mu.reads)
}

// next returns the next message and its read, if there is a message.
func (s *subscribers) next() (m follow.Message, read commands.Admitted, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m, ok = s.outbox.Next(); !ok {
		return m, read, false
	}
	if read = s.mu.reads[m.Tag]; m.Err != nil {
		delete(s.mu.reads, m.Tag)
	}
	return m, read, true
}
