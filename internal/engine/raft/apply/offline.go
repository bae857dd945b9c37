package apply

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
)

// These functions convert the snapshots and entries of a sharded cluster for restore, recovery and splitting.

// rebuild replaces the catalog with the result of a BootstrapShards command. It keeps only the key declarations.
func (c *catalog) rebuild(bootstrap []byte) error {
	keys := c.keys
	*c = catalog{}
	_, err := c.apply(bootstrap[1:], 0, nil)
	c.keys = keys
	return err
}

// SnapshotWithPlacement converts a snapshot of group 1, so that it has the placement and the zones of a BootstrapShards command.
func SnapshotWithPlacement(r io.Reader, bootstrap []byte) (io.Reader, error) {
	s := New(nil)
	format, err := s.readHead(r)
	if err == nil {
		err = s.catalog.rebuild(bootstrap)
	}
	if err != nil {
		return nil, err
	}
	var head bytes.Buffer
	return io.MultiReader(&head, r), s.writeHead(&head, format).flush()
}

// EntryWithPlacement is like SnapshotWithPlacement for a packed entry of group 1. It replaces every command that refers to the old
// members with bootstrap, which has no effect unless it is the group's first command.
func EntryWithPlacement(data, bootstrap []byte) ([]byte, error) {
	return replica.RewriteSystemCommands(data, func(command []byte) []byte {
		d := codec.NewReader(command)
		if d.U8() == systemCatalog && slices.Contains([]byte{catalogBootstrap, catalogSetNode, catalogDecommission}, d.U8()) {
			return bootstrap
		}
		return command
	})
}

// ShardsOfEntry returns the number of shards that a packed entry bootstraps if it is the first one of group 1.
func ShardsOfEntry(entry replica.Unpacked) int {
	c, err := entry.Next()
	if err != nil || !c.System || !isShardBootstrap(c.Data) {
		return 0
	}
	d := codec.NewReader(c.Data[2:])
	return int(d.Uvarint())
}

// SnapshotDiskState opens the on-disk state in dir, and writes a snapshot of it. The machine needs none of the service's commands.
func SnapshotDiskState(w io.Writer, machine contract.Machine, dir string) error {
	s := New(machine)
	_, err := s.Open(dir)
	if s.version.isInitial {
		s.supported.Oldest = s.version.active + 1 // makes storedVersion keep the flag
	}
	if err == nil {
		err = s.Snapshot(w)
	}
	return errors.Join(err, s.Close())
}

// SplitPreamble converts the part of a snapshot that precedes the state machine's data, for a group of a new cluster with count
// shards. The snapshot must have the given service version and rules. Sessions are dropped. clock is its replicated time.
// The state machine's data must follow at the format level that SplitPreamble returns.
//
// Each shard inherits the same idempotency keys, because the table does not record which key of the service a write had. That
// multiplies their memory, so they are reduced to groupKeyBytes. Their age is measured at now.
func SplitPreamble(w io.Writer, r io.Reader, clock, now int64, group uint64, count, version int,
	rules string) (level int, _ error) {
	s := New(nil)
	s.at.Clock = clock
	err := s.splitPreamble(w, r, now, group, count, version, rules)
	return int(s.format), err
}

func (s *State) splitPreamble(w io.Writer, r io.Reader, now int64, group uint64, count, version int, rules string) error {
	if err := s.readPreamble(r); err != nil {
		return err
	}
	if s.version.active != version {
		return fmt.Errorf("the backup has service version %d, but this program has version %d: use a program of the same version, "+
			"or finish the upgrade and take another backup", s.version.active, version)
	}
	if s.rules != rules {
		return rulesError(contract.ChangedRules(version, s.rules, rules))
	}
	for s.sessions.oldest != nil {
		s.sessions.remove(s.sessions.oldest)
	}
	if group == FirstGroup {
		s.keys = newKeyTables()
		placeholder := slices.Repeat([][]uint64{{1}}, count) // a restore computes the placement
		if err := s.catalog.rebuild(BootstrapShards(placeholder, nil)); err != nil {
			return err
		}
	} else {
		s.catalog = catalog{}
	}

	if s.TableUsage().Keys.Total() > groupKeyBytes {
		s.keys.expire(now)
	}
	if recent := s.keys.recent.bytes; recent > groupKeyBytes {
		return fmt.Errorf("each shard would inherit %d MiB of recent idempotency keys: "+
			"split this backup when it is five minutes old", recent>>20)
	}
	for usage := s.TableUsage().Keys; usage.Old > groupKeyBytes; usage = s.TableUsage().Keys {
		retention := replica.KeepAll
		s.planOldKeys(&retention, usage, groupKeyBytes)
		s.keys.evictOld(&retention)
	}
	return s.writePreamble(w)
}
