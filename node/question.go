package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
)

// The limits of [Group.AskOthers], in bytes.
const (
	QuestionBytesMax = 128 << 10
	AnswerBytesMax   = 4 << 20
)

// questionsAtOnce bounds the calls of AskOthers on a node. It leaves most of a peer's controlsAtOnce to changes of members, and most of
// the queue of a connection to the log.
const questionsAtOnce = 4

// AskOthers asks the other members of the group for something that is not replicated, such as the subscriptions of their clients. It
// returns the results of their [Options.Answer], in no order, and adds nothing to the log. A member may be asked more than once.
//
// It first catches up with the leader, so it knows all members, and fails on a node that is partitioned. It leaves out a member that has
// been silent for an election timeout, does not run the group, or runs a release without this method. It waits for any other member, and
// fails if ctx ends first.
func (g *Group) AskOthers(ctx context.Context, question []byte) ([][]byte, error) {
	if len(question) > QuestionBytesMax {
		return nil, fmt.Errorf("%w: a question to other nodes has at most %d bytes", ErrTooLarge, QuestionBytesMax)
	}
	if err := g.CatchUp(ctx); err != nil {
		return nil, err
	}
	c := g.node.control
	select {
	case c.questions <- struct{}{}:
		defer func() { <-c.questions }()
	case <-ctx.Done():
		return nil, drive.UnknownFor("earlier questions to the other nodes are still unanswered")
	}
	m := g.membership()
	others := slices.DeleteFunc(idsOf(slices.Concat(m.Voters, m.Leaving, m.Learners)), func(id uint64) bool {
		return lifeid.Same(id, g.node.id()) || c.isSilent(id)
	})
	answers := make([][]byte, len(others))
	var asking errgroup.Group
	for i, id := range others {
		asking.Go(func() (err error) {
			answers[i], err = c.askUntilSilent(ctx, g.id, id, question)
			return err
		})
	}
	if err := asking.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(answers, func(a []byte) bool { return len(a) == 0 }), nil
}

// isSilent reports whether this node has listened for an election timeout without hearing a peer.
func (c *control) isSilent(peer uint64) bool {
	peers := c.node.drive.Peers
	return !peers.Alive(peer) && peers.Ticks() >= int64(c.node.options.ElectionTicks)
}

// askUntilSilent returns the answer of a peer, or nil if the peer is to be left out. A broken connection does not show that the peer is
// down, so the question is repeated.
func (c *control) askUntilSilent(ctx context.Context, group, peer uint64, question []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		for c.pause(ctx) && !c.isSilent(peer) {
		}
		cancel()
	}()
	for {
		a, err := c.askPeer(ctx, group, peer, controlRequest{Ask: askProgram, Question: question})
		if err == nil || a.Code != "" && !errors.Is(err, drive.ErrBusy) {
			return a.Answer, nil
		}
		switch {
		case c.pause(ctx):
		case c.isSilent(peer):
			return nil, nil
		default:
			return nil, drive.UnknownFor(fmt.Sprintf("node %d did not answer", lifeid.Member(peer)))
		}
	}
}

// pause waits for a tick, and reports false if ctx ends or the node closes first.
func (c *control) pause(ctx context.Context) bool {
	select {
	case <-time.After(c.node.options.Tick):
		return true
	case <-ctx.Done():
	case <-c.node.stopping:
	}
	return false
}

// serveQuestion is the peer's side of AskOthers.
func (g *Group) serveQuestion(ctx context.Context, question []byte) (a controlAnswer, err error) {
	if answer := g.node.options.Answer; answer != nil {
		a.Answer = answer(ctx, g.id, question)
	}
	if ctx.Err() != nil {
		return controlAnswer{}, drive.ErrBusy // the answer may be incomplete
	}
	return a, nil
}
