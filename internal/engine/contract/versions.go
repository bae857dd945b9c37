package contract

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/connectraft/connect/internal/engine/firstbyte"
)

// VersionMax is the highest service version. A new group activates every version in turn, with one command each.
const VersionMax = 1000

// Versions is the range of service versions that a binary supports, including both ends.
type Versions struct{ Oldest, Newest int }

func (v Versions) String() string {
	if v.Oldest == v.Newest {
		return fmt.Sprintf("version %d", v.Newest)
	}
	return fmt.Sprintf("versions %d to %d", v.Oldest, v.Newest)
}

// Versioned is the machine of statemachine.NewMachine, whose declarations depend on the service version.
//
// Rules, such as atomic writes, change the result of a replay without changing any recorded outcome. Each group therefore stores the
// rules of its active version, and rejects a binary that declares others for it.
type Versioned interface {
	// Rules returns the result of typed.RulesOf.
	Rules(version int) string
	// SetVersion sets the version for reads after the state was loaded. Apply sets it too.
	SetVersion(version int)
	// IsTemporary reports whether the response to the last write must not be stored under an idempotency key.
	IsTemporary() bool
}

// ChangedRules describes a binary whose rules for a version differ from the stored ones.
func ChangedRules(version int, stored, declared string) string {
	return fmt.Sprintf("service version %d was deployed with the rules [%s], but this program declares [%s] for it "+
		"(restore those declarations, and make the change in a new version with Since or Until)", version, cmp.Or(stored, "none"),
		cmp.Or(declared, "none"))
}

// upgradePrefix contains spaces, so no command of a service can start with it.
const upgradePrefix = "upgrade to version "

// UpgradeName returns the name of the declaration that upgrades a state to a version.
func UpgradeName(version int) string { return upgradePrefix + strconv.Itoa(version) }

// Upgrade returns the command that makes a machine run the upgrade function of a version. It must be applied with Meta.Version
// set to that version. The command never appears in the log: package apply creates it when it activates the version.
func Upgrade(version int) []byte {
	name := UpgradeName(version)
	return append([]byte{firstbyte.Typed, byte(len(name))}, name...) // see typed.Split
}

// IsUpgrade reports whether a command was created by Upgrade. It runs for every write.
func IsUpgrade(command []byte) bool {
	const n = len(upgradePrefix)
	hasLongName := len(command) > 2+n && command[0] == firstbyte.Typed && int(command[1]) > n
	return hasLongName && string(command[2:2+n]) == upgradePrefix
}
