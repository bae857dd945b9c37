package smtest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"testing/iotest"
)

// probeNodeConditions runs the machine under conditions that a node creates and the other checks do not. The probes use their own
// replicas and no random numbers, so they do not affect other runs or histories.
func (c *check) probeNodeConditions(withCopy copies) error {
	if c.seed != c.seeds[0] {
		return nil
	}
	return cmp.Or(
		c.pedantic("shared index", c.probeSharedIndex(withCopy)),
		c.pedantic("short reads", withCopy(func(r *replica) error { return withCopy(r.probeShortReads) })),
	)
}

// probeSharedIndex finds a machine that applies only the first command of a log entry. A correct machine may store or return the
// index, so the probe compares neither states nor responses, only how often the state changes.
func (c *check) probeSharedIndex(withCopy copies) error {
	shared, err := c.countChanges(withCopy, 0)
	if err == nil && shared <= 1 {
		if distinct, _ := c.countChanges(withCopy, 1); distinct == changesMax { // the other checks report an error
			err = errors.New("writes have no effect if an earlier command had the same meta.Index")
		}
	}
	if err != nil {
		return fmt.Errorf("%w.\nThe commands of a log entry share its index, so never skip or reject an index that was applied", err)
	}
	return nil
}

// changesMax is the count at which countChanges stops.
const changesMax = 4

// countChanges counts the commands that change the snapshot, if Meta.Index grows by step with each command.
func (c *check) countChanges(withCopy copies, step int) (changes int, err error) {
	err = withCopy(func(r *replica) error {
		r.name = "a replica"
		for i := 0; i < len(c.requests) && changes < changesMax; i++ {
			meta := c.meta(i)
			meta.Index = uint64(1 + i*step)

			before, _ := r.write() // the other checks report a failure of Snapshot
			if _, err := r.execute(c.requests[i], meta); err != nil {
				return r.stopped(i, err)
			}
			if after, _ := r.write(); !c.isEvent(c.requests[i]) && !isPermutation(before, after) {
				changes++
			}
		}
		return nil
	})
	return changes, err
}

// probeShortReads restores one snapshot into r with short reads, and into reference with full reads. Both must be new.
func (r *replica) probeShortReads(reference *replica) error {
	r.name, reference.name = "a replica restored with short reads", "one restored with full reads"
	if r.method("Restore") == nil || reference.apply(len(r.requests), nil) != nil {
		return nil
	}
	snapshot, err := reference.write()
	if err != nil || len(snapshot) == 0 || reference.restore(snapshot) != nil {
		return nil // not caused by short reads
	}

	// Shorten only the last read first. After an earlier one, a faulty Restore may take data for a length, and allocate that much.
	last := len(snapshot) - 1
	split := io.MultiReader(bytes.NewReader(snapshot[:last]), bytes.NewReader(snapshot[last:]))
	for _, reader := range []io.Reader{split, iotest.OneByteReader(bytes.NewReader(snapshot))} {
		if err = r.restoreFrom(reader); err == nil {
			err = r.compare(reference)
		}
		if err != nil {
			return fmt.Errorf("%w.\nOn a node, Read may return fewer bytes than requested. Use io.ReadFull", err)
		}
	}
	return nil
}

// probeClose closes a Store with uncommitted changes, as a node does after a fatal error, and checks that they are discarded.
func (d *durability) probeClose() error {
	dir := filepath.Join(d.dir, "closed")
	k, err := d.open("a replica that was closed without a commit", dir)
	if err != nil {
		return err
	}
	defer k.close()

	if err := cmp.Or(k.durable.Commit(nil), k.apply(len(d.requests), nil), k.durable.Close()); err != nil {
		return err
	}
	if _, err := k.durable.Open(dir); err != nil {
		return fmt.Errorf("%s cannot be opened: %w", k.name, err)
	}
	if d.onDisk(k.compare) != nil {
		return fmt.Errorf("writes survived Close%s without a Commit, so a restart would apply them twice. Roll back in Close",
			d.methodPlace("Close"))
	}
	return nil
}
