package node

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/transport"
)

// Raft takes two entries with the same index and term for the same entry. That holds only among logs that began as one
// cluster: every cluster has an entry 2 of term 2. Incarnations (identity.go) keep other logs out once they are
// registered, but a cluster serves before that, and a first member that is down is not registered at all.
//
// So a log has an origin: a digest of the voters that the first group began with. The only first member of a cluster
// adds its incarnation, because it has no other member to agree with. Nodes give their origins in the handshake.
//
// Nothing crosses between two origins:
//
//   - The transport delivers no raft message and no snapshot from another origin, so no node appends for it, votes for it
//     or counts it. Of its requests only questions about members and terms are heard. Each side checks for itself, and
//     for each frame, so terms, logs and memberships do not matter.
//   - A first member has its origin before its core starts. In earlier handshakes it gives the origin that it would
//     begin with, so a connection that is older than the cluster is checked too.
//   - A node refuses a peer of another origin that has the id of a member, as it refuses another incarnation. It stays
//     connected to other strangers, which lets namesake.go and foreigncluster.go work. A node that has never had a
//     leader refuses no origin: its refusal would stop a young cluster that serves (foreigncluster.go).
//
// No rightful member is kept out, because it has the cluster's origin or none, and none matches all:
//
//   - All first members begin with the same voters. Addresses, later members and later files are no part of an origin.
//   - Any other log copies its origin from a peer whose incarnation its own membership has registered.
//   - The origin is stored with the log and is valid only for its incarnation. A new or restored log has none.
//   - An origin that a node only would begin with refuses no handshake, and is dropped when its log or life has begun otherwise.
//
// What is left to incarnations: peers of earlier releases, logs that these have compacted, a node that has joined and not
// copied the origin yet, and two clusters that began with the same two or more ids.

// intended precedes the origin that a node with an empty log would begin with.
const intended = "?"

// origins holds the origin of this node's log, and those of its peers.
type origins struct {
	own     atomic.Pointer[logOrigin]
	storing sync.Mutex // held while own is set and written
	mu      struct {
		sync.Mutex
		of map[uint64]logOrigin // by member: what answered last when this node dialled it
	}
}

// logOrigin is the origin of the log with an incarnation.
type logOrigin struct {
	life, incarnation uint64
	origin            string
}

var _ transport.OriginHandler = handler{}

// origin returns the origin of this node's log, "" if it is not known or the life is over.
func (n *Node) origin() string {
	if o := n.origins.own.Load(); o != nil && o.life == n.id() && n.drive.Ending() == nil {
		return o.origin
	}
	return ""
}

// originOf returns the origin of a cluster that this node begins with these voters.
func (n *Node) originOf(voters []uint64) string {
	sum := sha256.Sum256(fmt.Append(nil, slices.Sorted(slices.Values(voters))))
	if len(voters) == 1 {
		return fmt.Sprintf("%x-%x", sum[:8], n.Incarnation())
	}
	return fmt.Sprintf("%x", sum[:8])
}

func (h handler) Origin() string {
	n := h.node
	// Look at the log first: a group that begins meanwhile must not fall between the two cases.
	mayBegin := !n.options.Join && !lifeid.IsLater(n.id()) && n.drive.Ending() == nil && !n.hasBegunOtherwise()
	if own := n.origin(); own != "" || !mayBegin {
		return own
	}
	return intended + n.originOf(n.firstMembers())
}

// hasBegunOtherwise reports whether the log has something, and the first group does not begin with the voters of the options.
func (n *Node) hasBegunOtherwise() bool {
	log := n.wal()
	mark := log.Group(apply.FirstGroup).Mark()
	return len(log.Groups()) > 0 && (mark.Index != 1 || !slices.Equal(mark.ConfState.GetVoters(), slices.Sorted(slices.Values(n.firstMembers()))))
}

func (h handler) IsForeign(origin string) bool {
	own := h.node.origin()
	return origin != "" && own != "" && own != strings.TrimPrefix(origin, intended)
}

// beganApart reports whether an origin is that of a log which has begun, and as another cluster.
func (n *Node) beganApart(origin string) bool {
	return handler{n}.IsForeign(origin) && !strings.HasPrefix(origin, intended)
}

// hasHadLeader reports whether a majority has ever shared this log's origin. If not, the mistake is probably in this node's options.
func (n *Node) hasHadLeader() bool { return n.wal().Group(apply.FirstGroup).LastIndex() > 1 }

// HandleForeign drops every frame of another cluster, except read-only requests and the responses to this node's requests.
func (h handler) HandleForeign(from, group uint64, kind transport.Kind, payload []byte) {
	switch kind {
	case kindAnswer, drive.KindAskTerm, drive.KindTerm:
		h.HandleRequest(from, group, kind, payload)
	case kindControl:
		if _, r, err := decodeControl(payload); err == nil && (r.Ask == askMembers || r.Ask == askLook) {
			h.HandleRequest(from, group, kind, payload)
		}
	}
}

func (h handler) AdmitOrigin(peer, incarnation uint64, origin string, dialled bool) error {
	n := h.node
	if dialled { // any machine may dial with the id of a member, but only one is at its address
		n.origins.note(logOrigin{peer, incarnation, origin})
	}
	if n.beganApart(origin) && n.hasHadLeader() && slices.Contains(n.registry.members(), peer) {
		return fmt.Errorf("the data directory of node %d began as another cluster with the same id, and the two cannot be merged",
			lifeid.Member(peer))
	}
	return nil
}

func (o *origins) note(peer logOrigin) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.of == nil {
		o.mu.of = map[uint64]logOrigin{}
	}
	o.mu.of[lifeid.Member(peer.life)] = peer
}

func (o *origins) ofPeers() map[uint64]logOrigin {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.mu.of)
}

// BeganApart returns the members at whose address this node has last found a node of another cluster with the same id,
// each with the incarnation of that node. Such a node takes no part in this cluster. The result is empty until this node's
// cluster has had a leader.
func (n *Node) BeganApart() map[uint64]uint64 {
	if !n.hasHadLeader() {
		return nil
	}
	return n.foreignMembers()
}

// foreignMembers is BeganApart, whichever side is wrong.
func (n *Node) foreignMembers() map[uint64]uint64 {
	apart, members := map[uint64]uint64{}, lifeid.Members(n.registry.members())
	for member, p := range n.origins.ofPeers() {
		if n.beganApart(p.origin) && slices.Contains(members, member) {
			apart[member] = p.incarnation
		}
	}
	return apart
}

// openOrigin finds the origin of an existing log, before the first handshake.
func (n *Node) openOrigin() {
	if origin := generation.ReadOrigin(n.options.logFS, n.path(walDir), n.Incarnation()); origin != "" {
		n.origins.own.Store(&logOrigin{n.id(), n.Incarnation(), origin})
	} else if mark := n.wal().Group(apply.FirstGroup).Mark(); mark.Index == 1 {
		n.beginOrigin(mark.ConfState.GetVoters())
	}
}

// beginOrigin takes the origin from the first voters of the first group. A restore or a recovery may have rewritten
// those, and its generation tells the cluster apart already.
func (n *Node) beginOrigin(voters []uint64) {
	if n.Generation() == "" && slices.Contains(voters, n.id()) {
		n.setOrigin(n.originOf(voters))
	}
}

// copyOrigin takes the origin of a registered member, if this node has none.
func (n *Node) copyOrigin() {
	if n.origin() != "" {
		return
	}
	for _, p := range n.origins.ofPeers() {
		if p.origin != "" && n.registry.registered(p.life).Incarnation == p.incarnation && !strings.HasPrefix(p.origin, intended) {
			n.setOrigin(p.origin)
		}
	}
}

// setOrigin gives the log its origin, unless it has one. Peers of another origin are dialled again, so that they learn it.
func (n *Node) setOrigin(origin string) {
	n.origins.storing.Lock()
	defer n.origins.storing.Unlock()
	if n.origin() != "" || n.drive.Ending() != nil {
		return
	}
	n.origins.own.Store(&logOrigin{n.id(), n.Incarnation(), origin})
	if err := generation.WriteOrigin(n.options.logFS, n.path(walDir), n.Incarnation(), origin); err != nil {
		n.log.Warn("origin of the log not written", "err", err) // the next start finds it in the same way
	}
	for _, p := range n.origins.ofPeers() {
		if n.beganApart(p.origin) {
			n.transport.Reconnect(p.life)
		}
	}
}
