package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/transport"
)

// A control request asks one peer, usually the leader, for something that is not a command: its members, a step of a
// change, or a leadership transfer. It is never forwarded. Request and answer are frames of the transport:
//
//	control: u64 id │ JSON (controlRequest)
//	answer:  u64 id │ JSON (controlAnswer)
//
// Integers are little endian. The node that asks waits for an answer with its id; a request with the id 0 is
// a notice, and is not answered.
const (
	kindControl transport.Kind = 7
	kindAnswer  transport.Kind = 8
)

const (
	controlBytesMax = 256 << 10 // of a request
	controlsAtOnce  = 64        // requests of peers that a node works on at a time
)

// The values of controlRequest.Ask.
const (
	askMembers  = "members"  // the members that the node knows; the group stays quiesced
	askLook     = "look"     // the members, and from a leader also their progress
	askChange   = "change"   // make one change of the configuration
	askTransfer = "transfer" // hand the leadership over
	askRemoved  = "gone"     // a notice: the receiver was removed
	askMoved    = "moved"    // a notice: the members' addresses as of Version
	askKnows    = "knows"    // a notice: which commands the program of the sender knows; its group is 0
	askCompare  = "compare"  // exchange the checksums after Version; see compare.go. Earlier releases send "sum", which is ignored
	askPermit   = "cut"      // a notice: who writes a snapshot, and who may; see drive.PermitMessage
	askProgram  = "program"  // pass Question to the server; see question.go
)

type controlRequest struct {
	Ask     string       `json:"ask"`
	Version uint64       `json:"version,omitempty"` // of the membership that the step was planned for
	Steps   []memberStep `json:"steps,omitempty"`
	Members []Member     `json:"members,omitempty"` // addresses and incarnations to store
	To      uint64       `json:"to,omitempty"`
	Joining []uint64     `json:"joining,omitempty"` // of askLook: ask these learners what they have applied
	Confirm bool         `json:"confirm,omitempty"` // of askLook: verify the leadership first; earlier releases ignore it
	Now     *Membership  `json:"now,omitempty"`     // of a notice

	Commands map[string]string    `json:"commands,omitempty"` // see Options.Commands
	Sums     *checksums           `json:"sums,omitempty"`     // of askCompare
	Permit   *drive.PermitMessage `json:"cut,omitempty"`
	Question []byte               `json:"question,omitempty"` // of askProgram

	ExtraSessions bool `json:"extra_sessions,omitempty"` // of askKnows: the sender can apply apply.OpenExtraSession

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
	becomesKnown   = "known"   // keeps its role; only its addresses or incarnation change
)

type controlAnswer struct {
	Code   string      `json:"code,omitempty"`  // of the error, "" = done
	Error  string      `json:"error,omitempty"` // for people
	Leader uint64      `json:"leader,omitempty"`
	Leads  bool        `json:"leads,omitempty"` // the node that answers: see Group.look
	Now    *Membership `json:"now,omitempty"`
	Since  uint64      `json:"since,omitempty"` // see drive.Applier.Since
	// Unplaced has the members without an address in the membership. For these, Now has the address from the options of
	// the node that answers.
	Unplaced []uint64         `json:"unplaced,omitempty"`
	Members  []memberPosition `json:"members,omitempty"` // of a leader
	// Applied is the applied index of the node that answers. Earlier releases leave it 0.
	Applied   uint64 `json:"applied,omitempty"`
	Restoring bool   `json:"restoring,omitempty"` // it is reading a snapshot
	// Dials is the address at which the node that answers is connected to the one that asks. Earlier releases leave it empty.
	Dials string `json:"dials,omitempty"`
	// GroupRemoved says that the catalog has removed the group. Earlier releases never set it.
	GroupRemoved bool `json:"group_removed,omitempty"`
	// Sums answers askCompare.
	Sums *checksums `json:"sums,omitempty"`

	payload []byte // of a frame of kindProgramAnswer
}

// memberPosition is a member's progress as the leader knows it.
type memberPosition struct {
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
func (p memberPosition) isCaughtUp() bool {
	return p.Entries <= closeEntries && p.Bytes <= closeBytes && p.Connected && p.Replicating && !p.Restoring
}

// control sends control requests to peers, and serves theirs.
type control struct {
	node      *Node
	tokens    chan struct{} // one for each request of a peer that is being served
	asking    chan struct{} // one for each call of askOthers that is asking
	answering chan struct{} // one for each question of a peer that is being answered
	heard     sync.Map      // has the questionID of each of those
	out       *requests[asked]
}

// asked is a request that waits for its answer.
type asked struct {
	to     uint64
	answer chan controlAnswer // has room for one
}

func newControl(n *Node) *control {
	c := &control{node: n, tokens: make(chan struct{}, controlsAtOnce), asking: make(chan struct{}, questionsAtOnce),
		answering: make(chan struct{}, answersAtOnce), out: newRequests[asked]()}
	if exchange := n.options.Questions; exchange != nil {
		exchange.AskOthers = c.askOthers
	}
	return c
}

// patience is how long a request may take: a change waits for an election timeout at most before it
// is proposed, and a transfer for two.
func (c *control) patience() time.Duration {
	return 5 * c.node.drive.ElectionTimeout()
}

// ask sends a request to a node, which may be this one, and waits for the answer. After an error the request may still
// have had its effect: see surelyNotMade.
func (c *control) ask(ctx context.Context, g *Group, to uint64, r controlRequest) (controlAnswer,
	error) {
	ctx, cancel := context.WithTimeout(ctx, c.patience())
	defer cancel()
	if to == c.node.id() {
		return c.serve(ctx, g, r)
	}
	return c.askPeer(ctx, g.id, to, r)
}

// askSoon asks a peer what it knows of a group, which need not run here, and waits a few ticks for the answer.
func (c *control) askSoon(group, to uint64, r controlRequest) (controlAnswer, error) {
	ctx, cancel := context.WithTimeout(c.node.ctx, 5*c.node.options.Tick)
	defer cancel()
	return c.askPeer(ctx, group, to, r)
}

func (c *control) askPeer(ctx context.Context, group, to uint64, r controlRequest) (controlAnswer, error) {
	return c.askRepeatedly(ctx, group, to, r, nil)
}

// askRepeatedly sends the request once, and once more whenever again delivers. It takes the first answer to any of them.
func (c *control) askRepeatedly(ctx context.Context, group, to uint64, r controlRequest, again <-chan time.Time) (controlAnswer, error) {
	member := replicaid.Member(to)
	answered := make(chan controlAnswer, 1)
	id := c.out.Add(asked{to, answered})
	defer c.out.Take(id, func(asked) bool { return true })
	for {
		if err := c.send(to, group, kindControl, id, r); err != nil {
			return controlAnswer{}, fmt.Errorf("%w: node %d cannot be asked: %w", drive.ErrNotLeader, member, err)
		}
		select {
		case a, ok := <-answered:
			if !ok {
				return a, drive.UnknownOutcome(fmt.Sprintf("the connection to node %d broke", member))
			}
			return a, a.err(member)
		case <-ctx.Done():
			return controlAnswer{}, drive.UnknownOutcome(fmt.Sprintf("node %d did not answer", member))
		case <-c.node.stopping:
			return controlAnswer{}, drive.UnknownOutcome("this node is closing")
		case <-again:
		}
	}
}

// lost ends the requests to a peer whose stream broke.
func (c *control) lost(peer uint64) {
	for _, a := range c.out.TakeAll(func(a asked) bool { return a.to == peer }) {
		close(a.answer)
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
	if kind == kindAnswer {
		return c.answered(from, payload)
	}
	id, r, err := decodeControl(payload)
	if err != nil {
		return err
	}
	r.from = from
	g := c.node.Group(group)
	if id == 0 {
		if r.Ask == askKnows {
			c.node.programs.hear(from, r)
		}
		if g != nil && r.Ask == askPermit && r.Permit != nil {
			g.drive.HandlePermitMessage(from, *r.Permit)
		}
		if g != nil && r.Ask == askRemoved && r.Now != nil {
			g.hearMembers(from, r.Now)
		}
		if g != nil && r.Ask == askMoved {
			c.node.registry.hear(from, group, r.Version, r.Members)
		}
		return nil
	}
	if r.Ask == askProgram && c.node.options.Questions != nil {
		return c.hearQuestion(from, group, id, r.Question)
	}
	select {
	case c.tokens <- struct{}{}:
	default:
		return c.send(from, group, kindAnswer, id, controlAnswerOf(controlAnswer{}, drive.ErrBusy))
	}
	c.node.background.Go(func() {
		defer func() { <-c.tokens }()
		ctx, cancel := context.WithTimeout(c.node.ctx, c.patience())
		defer cancel()
		a, err := c.serve(ctx, g, r)
		a.GroupRemoved = c.node.reconciler.wanted.Load().Removed(group)
		if err := c.send(from, group, kindAnswer, id, controlAnswerOf(a, err)); err != nil {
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

func (c *control) answered(from uint64, payload []byte) error {
	id, body, err := splitControl(payload)
	if err != nil {
		return err
	}
	a, ok := c.out.Take(id, func(a asked) bool { return a.to == from })
	if !ok {
		return nil // no caller waits for it any more
	}
	var answer controlAnswer
	if err := json.Unmarshal(body, &answer); err != nil {
		close(a.answer)
		return fmt.Errorf("%w: %w", drive.ErrFrame, err)
	}
	a.answer <- answer
	return nil
}

// serve carries out a request on this node.
func (c *control) serve(ctx context.Context, g *Group, r controlRequest) (controlAnswer, error) {
	if g == nil {
		return controlAnswer{}, drive.ErrGroupNotRunning
	}
	if reason := g.drive.Failure(); reason != nil {
		return controlAnswer{}, fmt.Errorf("%w: %s", ErrGroupFailed, *reason)
	}
	if !g.drive.Started.Load() {
		return controlAnswer{}, fmt.Errorf("%w: the group is starting", drive.ErrNotLeader)
	}
	var err error
	switch r.Ask {
	case askMembers:
		now := g.membership()
		return controlAnswer{Now: &now, Leader: g.leader(), Unplaced: g.unplaced(), Dials: c.node.dials(r.from),
			Applied: g.drive.Applier.Applied(), Restoring: g.drive.Snapshots.Restoring()}, nil
	case askCompare:
		return g.serveCompare(r)
	case askLook:
		if r.Confirm {
			err = g.confirm(ctx)
		}
	case askChange:
		err = g.serveChange(ctx, r)
	case askTransfer:
		err = g.serveTransfer(ctx, r.To)
	default: // includes "offer" of an earlier release: that leader then sends its snapshot itself
		err = fmt.Errorf("%w: node %d does not know %q: it runs another version",
			ErrInvalidChange, c.node.options.ID, r.Ask)
	}
	if err != nil {
		return controlAnswer{Leader: g.leader()}, err
	}
	a, err := g.look(ctx, r.Joining)
	a.Unplaced = g.unplaced()
	return a, err
}

func controlAnswerOf(a controlAnswer, err error) controlAnswer {
	if err == nil {
		return a
	}
	a.Code, a.Error = drive.ErrorName(err), err.Error()
	return a
}

// err returns the error in the answer, nil if the request has succeeded.
func (a *controlAnswer) err(from uint64) error {
	if a.Code == "" {
		return nil
	}
	return fmt.Errorf("%w (node %d: %s)", drive.NamedError(a.Code), from, a.Error)
}

// membersAt asks a peer for the members that it knows, and waits a few ticks for the answer.
func (g *Group) membersAt(peer uint64) (a controlAnswer, ok bool) {
	a, err := g.node.control.askSoon(g.id, peer, controlRequest{Ask: askMembers})
	return a, err == nil && a.Now != nil
}
