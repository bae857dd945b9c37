package outside_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
	"github.com/connectraft/connect/wal"
)

func TestDeprecatedNamesKeepTheirValues(t *testing.T) {
	for _, c := range []struct {
		got  any
		want string
	}{
		{node.SnapshotCut, "snapshot_cut"},
		{node.SnapshotPutOff, "snapshot_put_off"},
		{node.DamageFound, "damage_found"},
		{node.DamageMended, "damage_mended"},
		{node.DiskRoom, "disk_room"},
		{node.DiskReturned, "disk_returned"},
		{node.ReplicasDiffer, "replicas_differ"},
		{node.LogRenewed, "log_renewed"},
		{wal.FrameWhole, "whole"},
		{wal.FrameDamaged, "damaged"},
		{statemachine.ErrFollowLimit.Code(), "FOLLOWLIMIT"},
	} {
		if fmt.Sprint(c.got) != c.want {
			t.Errorf("got %v, want %s", c.got, c.want)
		}
	}
}

func TestDeprecatedErrorsStillMatch(t *testing.T) {
	err := errors.Join(statemachine.ErrHistoryReset, statemachine.ErrCorrupt, node.ErrRejoining,
		new(wal.CorruptionError), new(snap.CorruptionError))
	for _, old := range []error{statemachine.ErrBegunAnew, statemachine.ErrDamaged, node.ErrNewDisk} {
		if !errors.Is(err, old) {
			t.Errorf("%q does not match", old)
		}
	}
	if !errors.As(err, new(*wal.DamageError)) || !errors.As(err, new(*snap.DamageError)) {
		t.Error("a CorruptionError is not a DamageError")
	}
	if final, ok := server.FinalAnswer(server.NothingYet(time.Second, "empty", "key")); !ok || final != "empty" {
		t.Errorf("got the final response %v, %v", final, ok)
	}
}

func TestDeprecatedMethodsWork(t *testing.T) {
	s := smtest.NewCluster(t, server.Typed(seats.New, seats.Reserve, seats.Holder), 1).Server(1)
	if _, err := seats.Reserve.Call(t.Context(), s, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Hour}); err != nil {
		t.Fatal(err)
	}
	if err := s.Node().Group(1).Transfer(t.Context(), 2); !errors.Is(err, node.ErrInvalidChange) || !s.Leading() {
		t.Errorf("transfer to an unknown member: %v", err)
	}
	for hold, err := range seats.Holder.Follow(t.Context(), s, "1A") {
		if errors.Is(err, statemachine.ErrUnconfirmed) {
			continue
		}
		if err != nil || hold.Who != "ann" {
			t.Errorf("got %v, %v", hold, err)
		}
		return
	}
	t.Error("the watch yielded no response")
}
