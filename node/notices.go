package node

import (
	"maps"
	"sync"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/async"
)

// notices exchanges one opaque value per node for package server. Unlike the log, it needs no
// quorum. A node sends its notice when a peer connects and when the notice changes, and never
// relays those of others.
type notices struct {
	node     *Node
	received chan struct{} // capacity 1
	mu       struct {
		sync.Mutex // held while sending, so that the last notice arrives last
		own        []byte
		byMember   map[uint64][]byte
	}
}

func newNotices(n *Node) *notices {
	s := &notices{node: n, received: make(chan struct{}, 1)}
	s.mu.byMember = map[uint64][]byte{}
	return s
}

// send sends this node's notice, if it has one. A notice is lost only with its connection, and the
// next connection repeats it.
func (s *notices) send(peer uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.own == nil {
		return
	}
	err := s.node.control.notify(peer, 0, controlRequest{Op: opNotice, Payload: s.mu.own})
	if err != nil {
		s.node.log.Debug("failed to send notice to peer", "peer", peer, "error", err)
	}
}

func (s *notices) handle(peer uint64, notice []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.byMember[replicaid.Member(peer)] = notice
	async.Signal(s.received)
}

// SetNotice replaces this node's notice, and sends it. In base64 it must fit in controlBytesMax.
func (n *privateNode) SetNotice(notice []byte) {
	n.notices.mu.Lock()
	n.notices.mu.own = notice
	n.notices.mu.Unlock()

	for _, peer := range n.transport.Stats() {
		if peer.Connected {
			n.notices.send(peer.ID)
		}
	}
}

// Notices returns the last notice of each peer by member ID, and a channel that signals the next.
// It includes peers that are down, and those that are not members.
func (n *privateNode) Notices() (byMember map[uint64][]byte, received <-chan struct{}) {
	n.notices.mu.Lock()
	defer n.notices.mu.Unlock()
	return maps.Clone(n.notices.mu.byMember), n.notices.received
}

// OtherMembers returns the member IDs of the other voters and learners of all groups.
func (n *privateNode) OtherMembers() []uint64 { return replicaid.Members(n.registry.members()) }

// Fail stops the node as a failed fsync does. [Node.Err] then returns err.
func (n *privateNode) Fail(err error) { n.public().fail(err) }
