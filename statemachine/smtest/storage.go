package smtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"

	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/diskstate"
)

// diskStepMax is the maximum number of requests between two events of checkDiskStorage.
const diskStepMax = 60

// diskReplica is a replica with its Maps on disk.
type diskReplica struct {
	*replica
	durable *diskstate.Machine
	dir     string
	// committed is the number of requests that the last commit covers.
	committed int
}

// checkDiskStorage compares a replica on disk with one in memory. It skips a service that cannot be on disk.
func (c *check) checkDiskStorage() error {
	memory, err := c.copyOf("a replica in memory")
	if err != nil {
		return err
	}
	disk := new(diskReplica)
	if disk.replica, err = c.copyOf(`a replica with storage = "disk"`); err != nil {
		return err
	}
	if disk.durable, err = diskstate.New(disk.machine, diskstate.Options{NoSync: true}); err != nil {
		return nil
	}
	disk.machine = disk.durable
	if disk.dir, err = os.MkdirTemp("", "smtest"); err != nil {
		return err
	}
	defer func() { _ = errors.Join(disk.durable.Close(), os.RemoveAll(disk.dir)) }()
	err = guarded(func() error { return disk.run(memory) })
	if errors.Is(err, backing.ErrLostChange) || errors.Is(err, backing.ErrModifiedScanned) {
		return fmt.Errorf("%w\nKeep the key instead of the element, and look it up again", err)
	}
	if err != nil {
		return fmt.Errorf("%w\nOn disk, each element of a Map is a copy after every command, which ends any aliasing, and the "+
			"constructor's elements are in UTC. Store each value in one place and refer to it by key", err)
	}
	return nil
}

// run applies all requests to both replicas. At random points the replica on disk commits, crashes or restores a snapshot.
func (d *diskReplica) run(memory *replica) error {
	random := rand.New(rand.NewPCG(d.seed, 0))
	err := d.restart()
	for err == nil && memory.applied < len(d.requests) {
		d.durable.DetectLostChanges()
		until := min(len(d.requests), memory.applied+1+random.IntN(diskStepMax))
		if err := cmp.Or(memory.apply(until, nil), d.apply(until, memory)); err != nil {
			return err
		}
		switch event := random.IntN(8); {
		case event < 5 || until == len(d.requests):
			err = d.commit()
		case event < 7:
			err = d.restart()
		default:
			err = d.restoreFrom(memory)
		}
	}
	if err != nil {
		return err
	}
	return d.compareCommit(memory)
}

func (d *diskReplica) commit() error {
	d.committed = d.applied
	return d.durable.Commit(nil)
}

// restart discards the uncommitted changes, as a crash does.
func (d *diskReplica) restart() error {
	if err := d.durable.Close(); err != nil {
		return err
	}
	d.applied, d.lacksVersion = d.committed, true
	_, err := d.durable.Open(d.dir)
	return err
}

func (d *diskReplica) restoreFrom(memory *replica) error {
	if err := d.commit(); err != nil {
		return err
	}
	if err := d.compareCommit(memory); err != nil { // the restore would hide a difference
		return err
	}
	snapshot, err := memory.write()
	if err != nil {
		return err
	}
	if err := d.restore(snapshot); err != nil {
		return err
	}
	return d.commit()
}

// compareCommit restores the last commit in memory, as a peer would, and compares the result.
func (d *diskReplica) compareCommit(memory *replica) error {
	var snapshot bytes.Buffer
	if err := d.durable.Freeze()(&snapshot); err != nil {
		return err
	}
	peer, err := d.restored(snapshot.Bytes())
	if err != nil {
		return err
	}
	peer.name = d.name
	return peer.compare(memory)
}
