package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/transport"
)

// rejoiner executes the requests of drive.Rejoin, which bootstraps a cluster, resets a lost log, and rejoins the groups. It asks the
// leaders for the same steps as Group.ChangeMembership, so the other members need no special code.
type rejoiner struct {
	node         *Node
	wake         chan struct{} // causes an early tick
	hellos       chan transport.Handshake
	responses    chan *drive.RejoinResponse
	requestSlots chan struct{} // has a token for each running request about a group
}

const (
	groupRequestsMax = 16 // requests about groups that run concurrently
	hellosMax        = 64 // hellos that wait for the rejoiner; further ones are dropped, and repeated by their senders
)

func newRejoiner(n *Node) *rejoiner {
	return &rejoiner{node: n, wake: make(chan struct{}, 1), hellos: make(chan transport.Handshake, hellosMax),
		responses: make(chan *drive.RejoinResponse), requestSlots: make(chan struct{}, groupRequestsMax)}
}

// run steps the state machine until the node closes or fails.
func (r *rejoiner) run() {
	n, machine := r.node, drive.NewRejoin(r.node.drive)
	ticker := time.NewTicker(n.drive.ElectionTimeout() / 2)
	defer ticker.Stop()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	for {
		var in drive.RejoinInput
		select {
		case <-ticker.C:
			in.Tick = true
		case <-r.wake:
			in.Tick = true
		case hello := <-r.hellos:
			in.Hello = &hello
		case in.Response = <-r.responses:
		case <-n.stopping:
			return
		case <-n.done:
			return
		}
		for _, request := range machine.Step(in) {
			running.Go(func() {
				select {
				case r.responses <- r.execute(ctx, request):
				case <-ctx.Done():
				}
			})
		}
	}
}

func (r *rejoiner) execute(ctx context.Context, request drive.RejoinRequest) *drive.RejoinResponse {
	n, response := r.node, &drive.RejoinResponse{RejoinRequest: request}
	switch request.Kind {
	case drive.Probe:
		response.Status, response.Err = n.probe(ctx, n.options.configuredMember(request.Peer), false)
	case drive.WriteDisk:
		n.directory.exclusive.Lock()
		response.Err = request.Write()
		n.directory.exclusive.Unlock()
		n.groups.each(func(g *Group) { signal(g.startupWake) })
	default:
		r.requestSlots <- struct{}{}
		var a controlResponse
		a, response.Err = r.call(ctx, request)
		<-r.requestSlots
		response.Report = r.reportOf(a)
		if a.Membership == nil {
			response.Err = cmp.Or(response.Err, drive.ErrFrame)
		}
	}
	return response
}

// probe asks the node at a member's address for its status. isAdding lets an empty node join this cluster.
func (n *Node) probe(ctx context.Context, m Member, isAdding bool) (drive.NodeStatus, error) {
	received, err := n.transport.Probe(ctx, m.ID, m.Address, func() []byte { return n.drive.Status(m.ID, isAdding) })
	status := drive.DecodeStatus(received)
	status.Address = m.Address
	return status, err
}

// Status returns this node's status for a handshake.
func (h handler) Status(peer uint64) []byte { return h.node.drive.Status(peer, false) }

// CheckHandshake rejects the nodes of other clusters. It also passes hellos on to the rejoiner.
func (h handler) CheckHandshake(received transport.Handshake) error {
	if received.Target != 0 {
		select {
		case h.node.rejoiner.hellos <- received:
		default:
		}
	}
	peer := drive.DecodeStatus(received)
	return h.node.drive.CheckCluster(&peer.Identity)
}

// call sends a request about a group to a peer, and waits for the response. The leader responds to a change once Raft has committed it.
func (r *rejoiner) call(ctx context.Context, request drive.RejoinRequest) (controlResponse, error) {
	n, g := r.node, r.node.Group(request.Group)
	if request.Kind == drive.Inspect { // the group need not run here
		a, err := n.control.query(request.Group, request.Peer, controlRequest{Op: opInspect})
		if a.Membership != nil {
			n.dialMembers(a.Membership)
		}
		return a, err
	}
	if g == nil {
		return controlResponse{}, ErrGroupRemoved
	}
	if request.Kind == drive.InspectLeader {
		return n.control.call(ctx, g, request.Peer, controlRequest{Op: opInspect, Joining: []uint64{n.id()}})
	}
	change := controlRequest{Op: opChange, Version: request.Version}
	for _, c := range request.Changes {
		change.Steps = append(change.Steps, stepOf(c))
	}
	for _, m := range request.Members {
		change.Members = append(change.Members, Member(m))
	}
	return n.control.call(ctx, g, request.Peer, change)
}

func (r *rejoiner) reportOf(a controlResponse) drive.GroupReport {
	n := r.node
	report := drive.GroupReport{Leader: a.Leader, Leads: a.IsLeader, IsRemoved: a.GroupRemoved}
	if a.Membership == nil {
		return report
	}
	report.Membership = &apply.Membership{Version: a.Membership.Version, State: a.Membership.state()}
	for _, m := range a.Membership.all() {
		if m.Address == "" { // the peer knows the address only from a handshake
			own := n.options.configuredMember(m.ID)
			m.Address, m.Client, m.Admin = own.Address, own.Client, own.Admin
		} else if slices.Contains(a.WithoutAddress, m.ID) {
			m.Address = "" // each node keeps using the address in its own options
		}
		report.Membership.Members = append(report.Membership.Members, apply.Member(m))
	}
	slices.SortFunc(report.Membership.Members, func(a, b apply.Member) int { return cmp.Compare(a.ID, b.ID) })
	for _, p := range a.Progress {
		if p.Connected {
			report.Connected = append(report.Connected, p.ID)
		}
		if p.ID == n.id() {
			report.CaughtUp = p.isCaughtUp()
		}
	}
	return report
}

// dialMembers dials the members that the options do not name. They do not know this replica yet.
func (n *Node) dialMembers(now *Membership) {
	for _, m := range now.all() {
		if m.Address != "" && n.peer(m.ID).ID == 0 && n.options.configuredMember(m.ID).Address == "" {
			n.transport.SetPeer(m.ID, m.Address)
		}
	}
}
