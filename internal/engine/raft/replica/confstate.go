package replica

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// NextConfState returns the configuration that every replica will have once the membership change in e is committed. If the
// change is invalid, replicas ignore it, and Foresee returns state.
func NextConfState(state *pb.ConfState, e *pb.Entry) (*pb.ConfState, error) {
	c, err := parseChange(e)
	if err != nil {
		return nil, fmt.Errorf("replica: membership change at index %d: %w", e.GetIndex(), err)
	}
	now, err := trackerOf(state)
	if err != nil {
		return nil, fmt.Errorf("replica: the membership before index %d: %w", e.GetIndex(), err)
	}
	if next, err := configAfter(now, c); err == nil {
		return next.ConfState(), nil
	}
	return state, nil
}
