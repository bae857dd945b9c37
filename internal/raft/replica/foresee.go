package replica

import (
	"fmt"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Foresee returns the configuration after an entry that changes it, as every replica comes to it when the entry is
// committed. After a change that is refused it is the one before.
func Foresee(state *pb.ConfState, e *pb.Entry) (*pb.ConfState, error) {
	c, err := parseChange(e)
	if err != nil {
		return nil, fmt.Errorf("replica: the change of the membership at index %d: %w", e.GetIndex(), err)
	}
	now, err := restore(state)
	if err != nil {
		return nil, fmt.Errorf("replica: the membership before index %d: %w", e.GetIndex(), err)
	}
	if next, err := changed(now, c); err == nil {
		return next.ConfState(), nil
	}
	return state, nil
}
