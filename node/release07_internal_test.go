package node

import (
	"encoding/json"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/snap"
)

// The literals in this file are parts of peer messages of release 0.7. Never change them.

func TestRelease07StateLayoutAnnouncement(t *testing.T) {
	const encoded = `{"format":6,"state_layout":[1,2,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,0,255]}`
	announced := features{Format: 6, StateLayout: [32]byte{1, 2, 31: 255}}
	if got, err := json.Marshal(announced); string(got) != encoded || err != nil {
		t.Errorf("got %s, %v, want %s", got, err, encoded)
	}

	var got features
	if err := json.Unmarshal([]byte(encoded), &got); got != announced || err != nil {
		t.Errorf("got %+v, %v, want %+v", got, err, announced)
	}
}

func TestRelease07StateFileManifest(t *testing.T) {
	const layout = "the digest of the state's layout"
	const encoded = "\x01" + // format
		"\x00\x00\x00\x00\x00\x00\x00\x01" + // group
		"\x00\x00\x00\x00\x00\x00\x00\x02" + // index
		"\x00\x00\x00\x00\x00\x00\x00\x03" + // term
		"\x00\x00\x00\x00\x00\x00\x00\x04" + // time
		"\x00\x00\x00\x00" + // version
		"\x0astate file" + // machine
		"\x00\x02\x08\x05" + // membership
		"\x00\x00\x00\x00\x00\x01\x00\x00" + // size
		layout

	members := &pb.ConfState{Voters: []uint64{5}}
	meta := snap.Meta{Group: 1, Index: 2, Term: 3, Time: 4, ConfState: members, Machine: drive.StateFile}
	got, err := drive.RaftSnapshot(&snap.Manifest{Meta: meta, Size: 64 << 10, Digest: [32]byte([]byte(layout))})
	if string(got.GetData()) != encoded || err != nil {
		t.Errorf("got %q, %v, want %q", got.GetData(), err, encoded)
	}
	if !drive.IsStateFile(&pb.Snapshot{Data: []byte(encoded)}) {
		t.Error("the manifest is not recognized as that of a state file")
	}
}
