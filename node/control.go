package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/divergence"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
)

// A control request asks one peer, usually the leader, for something that is not a command: its members, a step of a
// change, or a leadership transfer. It is never forwarded. Request and answer are frames of the transport:
//
//	control: u64 id │ JSON (controlRequest)
//	answer:  u64 id │ JSON (controlResponse)
//
// Integers are little endian. The node that asks waits for an answer with its id; a request with the id 0 is
// a notice, and is not answered.
const (
	kindControl         transport.Kind = 7
	kindControlResponse transport.Kind = 8
)

const (
	controlBytesMax    = 256 << 10 // of a request
	controlRequestsMax = 64        // requests of peers that a node works on at a time
)

// The values of controlRequest.Op.
const (
	opMembers  = "members"  // the members that the node knows; the group stays quiesced
	opInspect  = "look"     // the members, and from a leader also their progress
	opChange   = "change"   // make one change of the configuration
	opTransfer = "transfer" // hand the leadership over
	opRemoved  = "gone"     // a notice: the receiver was removed
	opMoved    = "moved"    // a notice: the members' addresses as of Version
	opCommands = "knows"    // a notice: which commands the program of the sender knows; its group is 0
	opCompare  = "compare"  // exchange the checksums after Version; see compare.go. Earlier releases send "sum", which is ignored
	opPermit   = "cut"      // a notice: who writes a snapshot, and who may; see drive.PermitMessage
	opQuestion = "program"  // pass Question to the server; see question.go
)

type controlRequest struct {
	Op         string       `json:"ask"`
	Version    uint64       `json:"version,omitempty"` // of the membership that the step was planned for
	Steps      []memberStep `json:"steps,omitempty"`
	Members    []Member     `json:"members,omitempty"` // addresses and incarnations to store
	To         uint64       `json:"to,omitempty"`
	Joining    []uint64     `json:"joining,omitempty"` // of opInspect: ask these learners what they have applied
	Confirm    bool         `json:"confirm,omitempty"` // of opInspect: verify the leadership first; earlier releases ignore it
	Membership *Membership  `json:"now,omitempty"`     // of a notice

	Commands map[string]string     `json:"commands,omitempty"` // see Options.Commands
	Sums     *divergence.Checksums `json:"sums,omitempty"`     // of opCompare
	Permit   *drive.PermitMessage  `json:"cut,omitempty"`
	Question []byte                `json:"question,omitempty"` // of opQuestion

	ExtraSessions bool `json:"extra_sessions,omitempty"` // of opCommands: the sender can apply apply.OpenExtraSession

	from uint64 // the peer that asks
}

// memberStep is one part of a change of the configuration: what an id becomes.
type memberStep struct {
	ID      uint64 `json:"id"`
	Becomes string `json:"becomes"` // one of the following
}

const (
	becomesVoter   = "voter"
	becomesLearner = "learner"
	becomesRemoved = "nothing" // is removed
	becomesUpdated = "known"   // keeps its role; only its addresses or incarnation change
)

type controlResponse struct {
	Code              string      `json:"code,omitempty"`  // of the error, "" = done
	Error             string      `json:"error,omitempty"` // for people
	Leader            uint64      `json:"leader,omitempty"`
	IsLeader          bool        `json:"leads,omitempty"` // the node that answers: see Group.inspect
	Membership        *Membership `json:"now,omitempty"`
	EquivalentVersion uint64      `json:"since,omitempty"` // see drive.Applier.Since
	// WithoutAddress has the members without an address in the membership. For these, Now has the address from the options of
	// the node that answers.
	WithoutAddress []uint64         `json:"unplaced,omitempty"`
	Progress       []memberProgress `json:"members,omitempty"` // of a leader
	// Applied is the applied index of the node that answers. Earlier releases leave it 0.
	Applied   uint64 `json:"applied,omitempty"`
	Restoring bool   `json:"restoring,omitempty"` // it is reading a snapshot
	// DialedAddress is the address at which the node that answers is connected to the one that asks. Earlier releases leave it empty.
	DialedAddress string `json:"dials,omitempty"`
	// GroupRemoved says that the catalog has removed the group. Earlier releases never set it.
	GroupRemoved bool `json:"group_removed,omitempty"`
	// Sums answers opCompare.
	Sums *divergence.Checksums `json:"sums,omitempty"`

	payload []byte // of a frame of kindQuestionResponse
}

// memberProgress is a member's progress as the leader knows it.
type memberProgress struct {
	ID          uint64 `json:"id"`
	Entries     uint64 `json:"entries"` // behind the leader, in its log or in its state machine
	Bytes       int64  `json:"bytes"`   // of these entries; estimated when they are many
	Match       uint64 `json:"match"`
	Connected   bool   `json:"connected"`
	Replicating bool   `json:"replicating"` // neither probed nor sent a snapshot
	Snapshot    uint64 `json:"snapshot,omitempty"`
	Restoring   bool   `json:"restoring,omitempty"`
}

// isCaughtUp reports whether a member is close enough behind the leader to get a vote.
func (p memberProgress) isCaughtUp() bool {
	return p.Entries <= closeEntries && p.Bytes <= closeBytes && p.Connected && p.Replicating && !p.Restoring
}

// control sends control requests to peers, and serves theirs.
type control struct {
	node              *Node
	requestSlots      chan struct{} // one for each request of a peer that is being served
	outgoingQuestions chan struct{} // one for each call of askOthers that is asking
	incomingQuestions chan struct{} // one for each question of a peer that is being answered
	activeQuestions   sync.Map      // has the questionID of each of those
	pending           *requests[pendingRequest]
}

// pendingRequest is a request that waits for its answer.
type pendingRequest struct {
	to       uint64
	response chan controlResponse // has room for one
}

func newControl(n *Node) *control {
	c := &control{node: n, requestSlots: make(chan struct{}, controlRequestsMax), outgoingQuestions: make(chan struct{}, questionsAtOnce),
		incomingQuestions: make(chan struct{}, answersAtOnce), pending: newRequests[pendingRequest]()}
	if exchange := n.options.Questions; exchange != nil {
		exchange.AskOthers = c.askOthers
	}
	return c
}

// timeout is how long a request may take: a change waits for an election timeout at most before it
// is proposed, and a transfer for two.
func (c *control) timeout() time.Duration {
	return 5 * c.node.drive.ElectionTimeout()
}

// call sends a request to a node, which may be this one, and waits for the answer. After an error the request may still
// have had its effect: see surelyNotMade.
func (c *control) call(ctx context.Context, g *Group, to uint64, r controlRequest) (controlResponse,
	error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	if to == c.node.id() {
		return c.serve(ctx, g, r)
	}
	return c.callPeer(ctx, g.id, to, r)
}

// query asks a peer what it knows of a group, which need not run here, and waits a few ticks for the answer.
func (c *control) query(group, to uint64, r controlRequest) (controlResponse, error) {
	ctx, cancel := context.WithTimeout(c.node.ctx, 5*c.node.options.Tick)
	defer cancel()
	return c.callPeer(ctx, group, to, r)
}

func (c *control) callPeer(ctx context.Context, group, to uint64, r controlRequest) (controlResponse, error) {
	return c.callWithResend(ctx, group, to, r, nil)
}

// callWithResend sends the request once, and once more whenever again delivers. It takes the first answer to any of them.
func (c *control) callWithResend(ctx context.Context, group, to uint64, r controlRequest, again <-chan time.Time) (controlResponse, error) {
	member := replicaid.Member(to)
	answered := make(chan controlResponse, 1)
	id := c.pending.Add(pendingRequest{to, answered})
	defer c.pending.Take(id, func(pendingRequest) bool { return true })
	for {
		if err := c.send(to, group, kindControl, id, r); err != nil {
			return controlResponse{}, fmt.Errorf("%w: node %d cannot be asked: %w", drive.ErrNotLeader, member, err)
		}
		select {
		case a, ok := <-answered:
			if !ok {
				return a, drive.UnknownOutcome(fmt.Sprintf("the connection to node %d broke", member))
			}
			return a, a.err(member)
		case <-ctx.Done():
			return controlResponse{}, drive.UnknownOutcome(fmt.Sprintf("node %d did not answer", member))
		case <-c.node.stopping:
			return controlResponse{}, drive.UnknownOutcome("this node is closing")
		case <-again:
		}
	}
}

// peerDisconnected ends the requests to a peer whose stream broke.
func (c *control) peerDisconnected(peer uint64) {
	for _, a := range c.pending.TakeAll(func(a pendingRequest) bool { return a.to == peer }) {
		close(a.response)
	}
}

func (c *control) send(to, group uint64, kind transport.Kind, id uint64, body any) error {
	b, err := json.Marshal(body)
	if err != nil {
		return err
	}
	payload := append(binary.LittleEndian.AppendUint64(nil, id), b...)
	return c.node.transport.Send(to, group, kind, payload)
}

// notify sends a small notice that bulk traffic does not delay.
func (c *control) notify(to, group uint64, r controlRequest) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return c.node.transport.SendUrgent(to, group, kindControl, append(make([]byte, 8), b...))
}

// handle takes a control frame of a peer. A notice is handled at once, a request on a goroutine of its own.
func (c *control) handle(from, group uint64, kind transport.Kind, payload []byte) error {
	if kind == kindControlResponse {
		return c.handleResponse(from, payload)
	}
	id, r, err := decodeControl(payload)
	if err != nil {
		return err
	}
	r.from = from
	g := c.node.Group(group)
	if id == 0 {
		if r.Op == opCommands {
			c.node.programs.handleAnnouncement(from, r)
		}
		if g != nil && r.Op == opPermit && r.Permit != nil {
			g.drive.HandlePermitMessage(from, *r.Permit)
		}
		if g != nil && r.Op == opRemoved && r.Membership != nil {
			g.handleMembershipReport(from, r.Membership)
		}
		if g != nil && r.Op == opMoved {
			c.node.registry.handleMoved(from, group, r.Version, r.Members)
		}
		return nil
	}
	if r.Op == opQuestion && c.node.options.Questions != nil {
		return c.handleQuestion(from, group, id, r.Question)
	}
	select {
	case c.requestSlots <- struct{}{}:
	default:
		return c.send(from, group, kindControlResponse, id, responseWithError(controlResponse{}, drive.ErrBusy))
	}
	c.node.background.Go(func() {
		defer func() { <-c.requestSlots }()
		ctx, cancel := context.WithTimeout(c.node.ctx, c.timeout())
		defer cancel()
		a, err := c.serve(ctx, g, r)
		a.GroupRemoved = c.node.reconciler.wanted.Load().Removed(group)
		if err := c.send(from, group, kindControlResponse, id, responseWithError(a, err)); err != nil {
			c.node.log.Debug("control request not answered", "to", from, "error", err)
		}
	})
	return nil
}

// splitControl returns the ID and the JSON of a control request or response.
func splitControl(payload []byte) (id uint64, body []byte, err error) {
	if len(payload) < 8 || len(payload) > controlBytesMax {
		return 0, nil, drive.ErrFrame
	}
	return binary.LittleEndian.Uint64(payload), payload[8:], nil
}

// decodeControl decodes a frame of kindControl.
func decodeControl(payload []byte) (id uint64, r controlRequest, err error) {
	id, body, err := splitControl(payload)
	if err != nil {
		return 0, r, err
	}
	if err := json.Unmarshal(body, &r); err != nil {
		return 0, r, fmt.Errorf("%w: %w", drive.ErrFrame, err)
	}
	return id, r, nil
}

func (c *control) handleResponse(from uint64, payload []byte) error {
	id, body, err := splitControl(payload)
	if err != nil {
		return err
	}
	a, ok := c.pending.Take(id, func(a pendingRequest) bool { return a.to == from })
	if !ok {
		return nil // no caller waits for it any more
	}
	var answer controlResponse
	if err := json.Unmarshal(body, &answer); err != nil {
		close(a.response)
		return fmt.Errorf("%w: %w", drive.ErrFrame, err)
	}
	a.response <- answer
	return nil
}

// serve carries out a request on this node.
func (c *control) serve(ctx context.Context, g *Group, r controlRequest) (controlResponse, error) {
	if g == nil {
		return controlResponse{}, drive.ErrGroupNotRunning
	}
	if reason := g.drive.Failure(); reason != nil {
		return controlResponse{}, fmt.Errorf("%w: %s", ErrGroupFailed, *reason)
	}
	if !g.drive.Started.Load() {
		return controlResponse{}, fmt.Errorf("%w: the group is starting", drive.ErrNotLeader)
	}
	var err error
	switch r.Op {
	case opMembers:
		now := g.membership()
		return controlResponse{Membership: &now, Leader: g.leader(), WithoutAddress: g.membersWithoutAddress(), DialedAddress: c.node.dials(r.from),
			Applied: g.drive.Applier.Applied(), Restoring: g.drive.Snapshots.Restoring()}, nil
	case opCompare:
		sums, err := g.divergence.Serve(c.node.ctx, r.from, r.Version, r.Sums)
		return controlResponse{Sums: sums}, err
	case opInspect:
		if r.Confirm {
			err = g.confirmLeadership(ctx)
		}
	case opChange:
		err = g.serveChange(ctx, r)
	case opTransfer:
		err = g.serveTransfer(ctx, r.To)
	default: // includes "offer" of an earlier release: that leader then sends its snapshot itself
		err = fmt.Errorf("%w: node %d does not know %q: it runs another version",
			ErrInvalidChange, c.node.options.ID, r.Op)
	}
	if err != nil {
		return controlResponse{Leader: g.leader()}, err
	}
	a, err := g.inspect(ctx, r.Joining)
	a.WithoutAddress = g.membersWithoutAddress()
	return a, err
}

func responseWithError(a controlResponse, err error) controlResponse {
	if err == nil {
		return a
	}
	a.Code, a.Error = drive.ErrorName(err), err.Error()
	return a
}

// err returns the error in the answer, nil if the request has succeeded.
func (a *controlResponse) err(from uint64) error {
	if a.Code == "" {
		return nil
	}
	return fmt.Errorf("%w (node %d: %s)", drive.NamedError(a.Code), from, a.Error)
}

// membersAt asks a peer for the members that it knows, and waits a few ticks for the answer.
func (g *Group) membersAt(peer uint64) (a controlResponse, ok bool) {
	a, err := g.node.control.query(g.id, peer, controlRequest{Op: opMembers})
	return a, err == nil && a.Membership != nil
}
