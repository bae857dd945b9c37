package groups

import (
	"context"
	"time"

	"github.com/connectraft/connect/statemachine"
)

func New() *State { return new(State) }

func (s *State) publish(meta statemachine.Meta, event string) (uint64, error) {
	return s.Events.Append(meta, "", event, statemachine.Retention{}), nil
}

func (s *State) joinable(a JoinArgs) int {
	if _, isHeld := s.Active.Get(a.Group); isHeld {
		return 0
	}
	return 1
}

var (
	Publish = statemachine.Write("publish", (*State).publish)
	Feed    = statemachine.ReadFeed("feed", func(s *State) *statemachine.Feed[string] { return &s.Events })
	Lease   = statemachine.Lease("consumer", func(s *State) *statemachine.Leases[string, uint64] { return &s.Active }, 10*time.Second, nil)
	Join    = statemachine.Write("join", (*State).join).Frees().Key("Group").Waits(statemachine.ErrHeld, (*State).joinable)
	Commit  = statemachine.Write("commit", (*State).commit).Frees()
)

type JoinArgs struct {
	Group string
	User  string `connect:"user"`
}

type CommitArgs struct {
	Group         string
	Token, Offset uint64
	User          string `connect:"user"`
}

type State struct {
	Events    statemachine.Feed[string]           // has only the topic ""
	Positions statemachine.Map[string, uint64]    // the last offset that each group has processed
	Active    statemachine.Leases[string, uint64] // by group, with the position at the grant
}

func (s *State) join(meta statemachine.Meta, a JoinArgs) (statemachine.Grant[string, uint64], error) {
	trimmed, _ := s.Events.Bounds("")
	grant, err := s.Active.Grant(meta, a.Group, max(s.Positions.At(a.Group), trimmed), a.User)
	if err == nil {
		s.Positions.Set(a.Group, grant.Value)
	}
	return grant, err
}

func (s *State) commit(_ statemachine.Meta, a CommitArgs) (struct{}, error) {
	if err := s.Active.Check(a.Group, a.Token, a.User); err != nil {
		return struct{}{}, err
	}
	_, slowest := s.Events.Bounds("")
	s.Positions.Set(a.Group, min(a.Offset, slowest))
	for _, position := range s.Positions.All() {
		slowest = min(slowest, position)
	}
	s.Events.Trim("", slowest)
	return struct{}{}, nil
}

// consume runs until its lease ends or a call fails. Call it again to continue.
func consume(ctx context.Context, c statemachine.Streamer, group string, process func(string)) error {
	held, grant, release, err := Lease.Hold(ctx, c, Join, JoinArgs{Group: group})
	if err != nil {
		return err
	}
	defer release()

	for event, err := range Feed.Events(held, c, statemachine.FeedArgs{After: statemachine.AfterOffset(grant.Value)}) {
		if err == nil {
			process(event.Data)
			_, err = Commit.Call(held, c, CommitArgs{Group: group, Token: grant.Token, Offset: event.Offset})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
