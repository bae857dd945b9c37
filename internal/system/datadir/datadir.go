// Package datadir defines the subdirectories of a node's data directory. Their names are part of the on-disk format. A single file,
// such as generation.FileName, is named by the package that defines its content.
package datadir

import (
	"fmt"
	"path/filepath"
	"strconv"
)

const (
	// WAL and Snap hold the log and the snapshots of all groups.
	WAL  = "wal"
	Snap = "snap"
	// Unread, followed by a group's ID, is a directory in Snap that keeps a snapshot which an earlier release restored only in part.
	Unread = "unread-"
	// BackupTypes is a file with the backup.Header.Types of a restored backup. It is in Snap, so that it is published and retired
	// together with the data that it describes. The first binary that starts on the data removes it.
	BackupTypes = Snap + "/backup-types"
	// MatchingIndexes has a file for each group whose indexes match their key functions. The file is
	// named by the group, and holds the ID of the binary with those functions as 16 hexadecimal digits.
	MatchingIndexes = Snap + "/indexes"
	// WorkingSnapshots is a file with the ID of a binary whose own Snapshot method has written data.
	WorkingSnapshots = Snap + "/working-snapshots"
	// Segment is the suffix of the WAL's segments, and Superblock is the prefix of the two copies of its superblock.
	Segment    = ".wal"
	Superblock = "superblock."
	// State has a directory for each group whose machine keeps its state on disk, named by the group. An unusable state is
	// renamed with the suffix SetAside, and kept until the group has committed a new state.
	State    = "state"
	SetAside = ".damaged"
	// Later is the prefix, followed by a random number, of a second unusable state. It is kept inside the first one.
	Later = "later-"
	// StateCluster is the suffix of the file that stores which cluster a state belongs to.
	StateCluster = ".cluster"
	// Foreign is the suffix, followed by a random number, of a state that may belong to another cluster. It is never deleted.
	Foreign = ".foreign-"
	// Received has a directory for each state that a leader has sent and that is not installed yet. ReceivedName formats its group and index.
	Received     = State + "/received"
	ReceivedName = "%d-%d"
	// Retired marks the files of a retired replica; see RetiredPaths. The node cannot reuse their space.
	Retired = "ended"
	// Moving is the suffix of a nested retired directory until all files have moved into it.
	Moving = ".part"
	// DeletedWAL is the name of an empty WAL while it is being deleted. It differs from the name of a retired WAL, whose presence
	// shows that the node had data and must not bootstrap a new cluster.
	DeletedWAL = "wal.deleted"
	// Restoring is where package restore prepares a data directory, under that directory. It moves the log out of there last.
	Restoring = State + "/restoring"
)

// WALPath returns the directory of the WAL in the data directory dir.
func WALPath(dir string) string { return filepath.Join(dir, WAL) }

// StatePath returns the directory of a group's on-disk state.
func StatePath(dir string, group uint64) string {
	return filepath.Join(dir, State, strconv.FormatUint(group, 10))
}

// ReceivedPath returns the directory of a received state.
func ReceivedPath(dir string, group, index uint64) string {
	return filepath.Join(dir, Received, fmt.Sprintf(ReceivedName, group, index))
}

// RetiredPaths returns the two possible locations of a retired subdirectory. When a replica is retired, each subdirectory NAME is
// renamed to NAME.ended. If NAME cannot be renamed, for example because it is a mount point, its files move to NAME/ended.
func RetiredPaths(dir, subdir string) (sibling, nested string) {
	return filepath.Join(dir, subdir+"."+Retired), filepath.Join(dir, subdir, Retired)
}
