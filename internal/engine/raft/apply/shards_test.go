package apply_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

var twoShards = apply.BootstrapShards([][]uint64{{1, 2, 3}, {1, 2, 3}}, map[uint64]string{1: "a", 2: "b", 3: ""})

func TestOnlyTheFirstCommandBootstrapsShards(t *testing.T) {
	s := keep()
	run(t, s.State, s.log.entry(replica.Command{Data: []byte("data")}, replica.Command{System: true, Data: twoShards}))
	s.State = restored(t, s.State, nothing{})
	check(t, s, twoShards, apply.ErrGroupExists)
	check(t, s, apply.SetNode(1, "a"), apply.ErrNoGroup)
	if count, _, isFinal := s.Sharding(); count != 0 || !isFinal {
		t.Errorf("non-empty group: shards = %d, final = %v; want 0, true", count, isFinal)
	}

	s = keep()
	s.State = restored(t, s.State, nothing{})
	check(t, s, twoShards, nil)
	check(t, s, apply.BootstrapShards([][]uint64{{1}}, nil), apply.ErrGroupExists)
	check(t, s, apply.CreateGroup(9, 1, nil), apply.ErrGroupID)
	check(t, s, apply.RemoveGroup(2), apply.ErrGroupID)
	if count, replicas := s.Catalog().Sharding(); count != 2 || replicas != 3 {
		t.Errorf("%d shards of %d replicas, want 2 of 3", count, replicas)
	}
}

func TestShardsCanFollowTheFormatLevel(t *testing.T) {
	s := keep()
	run(t, s.State, s.log.entry(activate14))
	s.State = restored(t, s.State, nothing{})
	check(t, s, twoShards, nil)

	s = keep()
	run(t, s.State, s.log.entry(activate14, replica.Command{Data: []byte("data")}))
	check(t, s, twoShards, apply.ErrGroupExists)
}

func TestShardRecords(t *testing.T) {
	s := keep()
	setVoters := func(ids ...uint64) { must(t, s.ApplyEntry(s.log.change(), &pb.ConfState{Voters: ids}, nil)) }
	check(t, s, twoShards, nil)
	wasNew := s.IsNew()
	check(t, s, apply.DeclareKeys(map[string]string{"get": "first"}), nil)
	check(t, s, apply.DeclareKeys(map[string]string{"get": "second", "put": "second"}), nil)
	many := map[string]string{}
	for i := range apply.KeysMax {
		many[fmt.Sprint(i)] = "key"
	}
	run(t, s.State, s.log.entry(replica.Command{System: true, Data: apply.DeclareKeys(many)}))
	if keys := s.Catalog().Keys(); !maps.Equal(keys, map[string]string{"get": "first", "put": "second"}) || !wasNew || s.IsNew() {
		t.Errorf("Keys() = %v, IsNew() = %v before and %v after; want each first declaration, true, false", keys, wasNew, s.IsNew())
	}

	setVoters(1, 2, 3, replicaid.New(4, 1<<20))
	check(t, s, apply.SetNode(4, "c"), nil)
	check(t, s, apply.Decommission(4, true), nil)
	check(t, s, apply.Decommission(3, true), apply.ErrTooFewNodes)
	checkRestored(t, s)
	before := s.Catalog()
	setVoters(1, 2, 3)
	check(t, s, apply.SetNode(4, "late"), nil)
	if after := s.Catalog(); after.HasNode(4) || after.IsDecommissioning(4) || before.Zone(4) != "c" || !before.IsDecommissioning(4) {
		t.Errorf("want node 4 in the catalog only before its removal\nbefore: %+v\nafter: %+v", before, after)
	}
}

func TestTruncatedShardBootstrapIsMalformed(t *testing.T) {
	for size := 1; size < len(twoShards); size++ {
		if _, err := new(apply.Catalog).After(twoShards[:size]); !errors.Is(err, apply.ErrMalformed) {
			t.Errorf("command truncated to %d bytes: got %v, want ErrMalformed", size, err)
		}
	}
}
