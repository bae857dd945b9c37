package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/transport"
)

// What has to be asked of the leader, or of whoever knows, travels in request frames of the
// transport, one hop, and is answered with what became of it:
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

// What is asked, in controlRequest.Ask.
const (
	askMembers  = "members"  // the members that the node knows; the group stays quiesced
	askLook     = "look"     // what the node knows of the members, and of how far they are if it leads
	askChange   = "change"   // make one change of the configuration
	askTransfer = "transfer" // hand the leadership over
	askRemoved  = "gone"     // a notice: the receiver is not a member any more
	askMoved    = "moved"    // a notice: where members are, as of a version
	askKnows    = "knows"    // a notice: which commands the program of the sender knows; its group is 0
	askSum      = "sum"      // a notice: what the sender's state machine has answered in a block up to Version
	askCut      = "cut"      // a notice: who writes a snapshot, and who may; see drive.CutNote
)

type controlRequest struct {
	Ask     string       `json:"ask"`
	Version uint64       `json:"version,omitempty"` // the change was decided on it
	Steps   []memberStep `json:"steps,omitempty"`
	Members []Member     `json:"members,omitempty"` // what the directory is to say
	To      uint64       `json:"to,omitempty"`
	Joining []uint64     `json:"joining,omitempty"` // of askLook: ask these learners what they have applied
	Confirm bool         `json:"confirm,omitempty"` // of askLook: make sure that nothing newer is committed; earlier releases do not
	Now     *Membership  `json:"now,omitempty"`     // of a notice

	Commands map[string]string `json:"commands,omitempty"` // see Options.Commands
	Sum      uint64            `json:"sum,omitempty"`      // see checksum.go
	Cut      *drive.CutNote    `json:"cut,omitempty"`
}

// memberStep is one part of a change of the configuration: what an id becomes.
type memberStep struct {
	ID      uint64 `json:"id"`
	Becomes string `json:"becomes"` // one of the following
}

const (
	becomesVoter   = "voter"
	becomesLearner = "learner"
	becomesRemoved = "nothing" // leaves
	becomesKnown   = "known"   // stays what it is, and the membership says something else about it
)

type controlAnswer struct {
	Code   string `json:"code,omitempty"`  // of the error, "" = done
	Error  string `json:"error,omitempty"` // for people
	Leader uint64 `json:"leader,omitempty"`
	Leads  bool   `json:"leads,omitempty"` // the node that answers: see Group.look
	// Passes: the node that answers takes commands and reads of nodes without a leader; see detour.go.
	Passes bool        `json:"passes,omitempty"`
	Now    *Membership `json:"now,omitempty"`
	Since  uint64      `json:"since,omitempty"` // see drive.Applier.Since
	// Unplaced is the members whose address the membership does not have: Now has what the options of
	// the node that answers say.
	Unplaced []uint64         `json:"unplaced,omitempty"`
	Members  []memberPosition `json:"members,omitempty"` // of a leader
	// Applied is how far the state machine of the node that answers is. Earlier releases do not tell: 0.
	Applied   uint64 `json:"applied,omitempty"`
	Restoring bool   `json:"restoring,omitempty"` // it is reading a snapshot
	// GroupRemoved: the catalog says so. Earlier releases do not tell.
	GroupRemoved bool `json:"group_removed,omitempty"`
}

// memberPosition is how far a leader knows a member to be.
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

// isNear reports whether a member is close enough behind the leader to get a vote.
func (p memberPosition) isNear() bool {
	return p.Entries <= closeEntries && p.Bytes <= closeBytes && p.Connected && p.Replicating && !p.Restoring
}

// control is the requests under way, of this node and to it.
type control struct {
	node   *Node
	tokens chan struct{} // one for each request of a peer that is worked on
	out    *requests[asked]
}

type asked struct {
	to     uint64
	answer chan controlAnswer // has room for one
}

func newControl(n *Node) *control {
	return &control{node: n, tokens: make(chan struct{}, controlsAtOnce), out: newRequests[asked]()}
}

// patience is how long a request may take: a change waits for an election timeout at most before it
// is proposed, and a transfer for two.
func (c *control) patience() time.Duration {
	return 5 * c.node.drive.ElectionTimeout()
}

// ask has a node do something and waits for the answer. An error other than ErrUnknown says that nothing was done.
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
	member := lifeid.Member(to)
	answered := make(chan controlAnswer, 1)
	id := c.out.Add(asked{to, answered})
	defer c.out.Take(id, func(asked) bool { return true })
	if err := c.send(to, group, kindControl, id, r); err != nil {
		return controlAnswer{}, fmt.Errorf("%w: node %d cannot be asked: %w", drive.ErrNotLeader, member, err)
	}
	select {
	case a, ok := <-answered:
		if !ok {
			return a, drive.UnknownFor(fmt.Sprintf("the connection to node %d broke", member))
		}
		return a, a.err(member)
	case <-ctx.Done():
		return controlAnswer{}, drive.UnknownFor(fmt.Sprintf("node %d did not answer", member))
	case <-c.node.stopping:
		return controlAnswer{}, drive.UnknownFor("this node is closing")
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

// notify sends a small notice that bulk does not delay.
func (c *control) notify(to, group uint64, r controlRequest) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return c.node.transport.SendUrgent(to, group, kindControl, append(make([]byte, 8), b...))
}

// handle takes a frame of a peer. What it asks for is done on a goroutine of its own.
func (c *control) handle(from, group uint64, kind transport.Kind, payload []byte) error {
	if len(payload) < 8 || len(payload) > controlBytesMax {
		return drive.ErrFrame
	}
	id, body := binary.LittleEndian.Uint64(payload), payload[8:]
	if kind == kindAnswer {
		return c.answered(from, id, body)
	}
	var r controlRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return fmt.Errorf("%w: %w", drive.ErrFrame, err)
	}
	g := c.node.Group(group)
	if id == 0 {
		if r.Ask == askKnows {
			c.node.programs.hear(from, r.Commands)
		}
		if g != nil && r.Ask == askSum {
			g.compare(from, r.Version, r.Sum)
		}
		if g != nil && r.Ask == askCut && r.Cut != nil {
			g.drive.HearCut(from, *r.Cut)
		}
		if g != nil && r.Ask == askRemoved && r.Now != nil {
			g.hearMembers(from, r.Now)
		}
		if g != nil && r.Ask == askMoved {
			c.node.registry.hear(from, group, r.Version, r.Members)
		}
		return nil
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
			c.node.log.Debug("control request not answered", "to", from, "err", err)
		}
	})
	return nil
}

func (c *control) answered(from, id uint64, body []byte) error {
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

// serve does what is asked, on this node.
func (c *control) serve(ctx context.Context, g *Group, r controlRequest) (controlAnswer, error) {
	if g == nil {
		return controlAnswer{}, drive.ErrNotHere
	}
	if reason := g.drive.Failure(); reason != nil {
		return controlAnswer{}, fmt.Errorf("%w: %s", ErrGroupFailed, *reason)
	}
	if !g.drive.Begun.Load() {
		return controlAnswer{}, fmt.Errorf("%w: the group is starting", drive.ErrNotLeader)
	}
	var err error
	switch r.Ask {
	case askMembers:
		now := g.membership()
		return controlAnswer{Now: &now, Leader: g.leader(), Passes: true, Unplaced: g.unplaced(),
			Applied: g.drive.Applier.Applied(), Restoring: g.drive.Snapshots.Restoring()}, nil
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

// err is the error that the answer carries, nil when what was asked is done.
func (a *controlAnswer) err(from uint64) error {
	if a.Code == "" {
		return nil
	}
	return fmt.Errorf("%w (node %d: %s)", drive.NamedError(a.Code), from, a.Error)
}
