package typed

import (
	"fmt"
	"strconv"
)

// VersionMax is the highest service version. A new group activates every version in turn, with one command each.
const VersionMax = 1000

// Versions is the range of service versions that a binary supports, including both ends.
type Versions struct{ Oldest, Newest int }

// VersionsOf returns the versions that a service declares. Without a declaration, it supports only version 1.
func VersionsOf(declarations []*Declaration) Versions {
	v := Versions{Oldest: 1, Newest: 1}
	for _, d := range declarations {
		v.Oldest = max(v.Oldest, d.OldestVersion)
		v.Newest = max(v.Newest, d.OldestVersion, d.UpgradesTo)
		if d.Rule != "" {
			v.Newest = max(v.Newest, d.Since, d.Until)
		}
	}
	return v
}

// NewestVersionOf returns the newest version that a machine declares, or 1 if it is not a [Declarer].
func NewestVersionOf[M any](machine M) int {
	var declarations []*Declaration
	if m := As[Declarer](machine); m != nil {
		_, declarations = m.Declared()
	}
	return VersionsOf(declarations).Newest
}

func (v Versions) String() string {
	if v.Oldest == v.Newest {
		return fmt.Sprintf("version %d", v.Newest)
	}
	return fmt.Sprintf("versions %d to %d", v.Oldest, v.Newest)
}

// upgradePrefix contains spaces, so no command of a service can start with it.
const upgradePrefix = "upgrade to version "

// UpgradeName returns the name of the declaration that upgrades a state to a version.
func UpgradeName(version int) string { return upgradePrefix + strconv.Itoa(version) }

// Upgrade returns the command that makes a machine run the upgrade function of a version. It must be applied with Meta.Version
// set to that version. The command never appears in the log: package apply creates it when it activates the version.
func Upgrade(version int) []byte { return appendHeader(nil, UpgradeName(version)) }

// IsUpgrade reports whether a command was created by Upgrade. It runs for every write, so it avoids Split.
func IsUpgrade(command []byte) bool {
	const n = len(upgradePrefix)
	return len(command) > 2+n && Is(command) && int(command[1]) > n && string(command[2:2+n]) == upgradePrefix
}

// NewestFormat is the value of rollout.NewestFormat, for the packages that must not import Raft.
const NewestFormat = 15

// ExactFormat is the first level at which a state keeps its time zones and its shared references.
const ExactFormat = 14

// ReferencesFormat is the first level at which a snapshot has value.AllNotes, a refused Put leaves
// shared memory alone, and a replaced Table keeps its unique indexes.
const ReferencesFormat = 15

// CollectionsFormat is the first level with the current behavior of Tables, indexes and feeds.
// Below it they keep their earlier behavior, so that old logs replay to the same state.
const CollectionsFormat = 14

// FormatRecord is the key of the record in which an on-disk state has its level, as a uvarint.
const FormatRecord = "format"

// Leveled is implemented by machines that need their group's format level; see rollout.Format. A
// machine has NewestFormat until SetFormat is called.
type Leveled interface {
	// SetFormat sets the level for the following commands, reads and snapshots.
	SetFormat(level int)
	// Format returns that level.
	Format() int
}

// SetFormat passes a format level to machine, if it or a machine that it wraps is Leveled.
func SetFormat[M any](machine M, level int) {
	if m := As[Leveled](machine); m != nil {
		m.SetFormat(level)
	}
}
