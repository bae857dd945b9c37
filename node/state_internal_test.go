package node

import (
	"testing"

	"github.com/connectraft/connect/internal/raft/drive"
)

func TestRestartedNodeUsesTheFormatOfItsFilesWithoutAnnouncements(t *testing.T) {
	s := mapsState{diskState: &diskState{group: &drive.Group{Node: new(drive.Node), Applier: new(drive.Applier)}}}
	if s.MayJournal() || s.MayDigest() {
		t.Error("a node with the files of release 0.5 may use a newer format")
	}
	s.RecordDigests()
	if !s.MayJournal() || !s.MayDigest() {
		t.Error("the node may not use the format that its files already have")
	}
}
