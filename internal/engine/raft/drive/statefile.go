package drive

import (
	"errors"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/snap"
)

// A leader may send the file of its on-disk state in place of a snapshot, which saves both nodes the conversion. Raft receives an offer:
// a manifest without a file, at the index of the last commit. The SnapshotSender replaces it with the position of the commit that it
// sends, or fails if the follower cannot use the file. The follower then gets a snapshot. An interrupted transfer is first
// retried once, because a snapshot needs twice the space on the follower.
//
// The commit may be newer than the offer. That is safe, because the leader uses the offer's index only as the place to probe, and takes
// the match index from the follower's response. The pin retains all entries after the offer.

// StateFile is the snap.Meta.Machine of a manifest that describes a state file.
const StateFile = "state file"

// ErrFileUnusable is the error of a SnapshotSender if another attempt to send the state file would fail too.
var ErrFileUnusable = errors.New("the state file cannot be used")

// FileStore is a StateStore whose file can be transferred.
type FileStore interface {
	// OfferedBytes returns the size of the file, or 0 if it cannot be sent. It is called on the event loop.
	OfferedBytes() int64
	// InstallFile durably replaces the state with the file that was received for index, if there is one.
	InstallFile(index uint64) (found bool, err error)
}

// IsStateFile reports whether a snapshot describes a state file.
func IsStateFile(s *pb.Snapshot) bool {
	m, err := snap.ParseManifest(s.GetData())
	return err == nil && m.Machine == StateFile
}

// offerStateFile returns an offer, or nil if a snapshot must be sent. Raft does not name the follower, so one that needs a snapshot
// decides for all.
func (d *Driver) offerStateFile() *pb.Snapshot {
	store, ok := d.DiskState.(FileStore)
	if !ok {
		return nil
	}
	for to, p := range d.pins {
		if p.failures == 0 || p.retriesFile || !d.Node.Peers.Alive(to) {
			continue
		}
		if p.state == pinSendFailed { // remember the failure for as long as it takes to write the snapshot
			p.deadline = d.pinExpiry()
			d.pins[to] = p
		}
		return nil
	}
	m := snap.Manifest{Meta: snap.Meta{Group: d.ID, Index: d.Applier.PersistedIndex(), Machine: StateFile}, Size: store.OfferedBytes()}
	offer, err := RaftSnapshot(&m)
	if err != nil || m.Size == 0 { // the encoder rejects index 0, at which raft would panic
		return nil
	}
	return offer
}

// installStateFile installs the state file that was received for index, if there is one.
func (a *Applier) installStateFile(index uint64) (found bool, err error) {
	store, ok := a.group.DiskState.(FileStore)
	if !ok {
		return false, nil
	}
	if found, err = store.InstallFile(index); !found || err != nil {
		return found, err
	}
	a.stateCommits.installed = index
	a.group.Snapshots.stale.Store(true) // the log no longer continues from a snapshot of the previous state
	a.publishLoaded()
	a.resetCommits(index)
	return true, nil
}
