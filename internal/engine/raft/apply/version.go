package apply

import (
	"encoding/binary"
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/internal/system/errcode"
)

// serviceVersion is the version of the service under which a group applies commands.
//
// Invariants:
//
//   - active starts at 1, and only ActivateVersion commands change it.
//   - active never exceeds the binary's newest version.
//   - If active is below the binary's oldest version, isInitial is set.
type serviceVersion struct {
	active int
	// isInitial is set if the group is known to have applied no command of the service. The state machine then has its initial
	// state, which is valid in every version. A restored replica may not know this, so the flag must not affect any command.
	isInitial bool
}

// versioned returns the machine if its declarations depend on the version. It returns nil for the stubs of tools, which preserve
// the stored rules without checking them.
func (s *State) versioned() contract.Versioned { return contract.As[contract.Versioned](s.machine) }

// ServiceVersion returns the active version of the service.
func (s *State) ServiceVersion() int { return s.version.active }

// IsNew reports whether the group is known to have applied no command of the service, and to have created no other group.
// Shards count only once keys are declared, because they accept no command before that.
func (s *State) IsNew() bool {
	if s.catalog.replicas != 0 {
		return s.version.isInitial && len(s.catalog.keys) == 0
	}
	return s.version.isInitial && len(s.catalog.used) == 0
}

// ActivateVersion returns the system command that advances the service from version-1 to version. The command does nothing if any
// other version is active, so duplicates are harmless. The caller must append the rules of the version, if it has any.
func ActivateVersion(version int) []byte {
	return binary.AppendUvarint([]byte{systemActivate}, uint64(version))
}

// ParseActivation returns the version of an ActivateVersion command.
func ParseActivation(command []byte) (version int, ok bool) {
	d := codec.NewReader(command)
	ok = d.U8() == systemActivate
	return int(d.Uvarint()), ok
}

// activate applies an ActivateVersion command, which runs the service's upgrade function.
func (s *State) activate(meta contract.Meta, d *codec.Reader) error {
	version := int(d.Uvarint())
	if d.Failed() {
		return checkEnd(d, "activate version")
	}
	if version != s.version.active+1 {
		return nil
	}
	if version > s.supported.Newest {
		return &versionError{version, s.supported}
	}
	s.version.active, s.rules, meta.Version = version, string(d.Rest()), version
	if err := s.checkRules(); err != nil {
		return err
	}
	_, err := s.machine.Apply(meta, contract.Upgrade(version))
	return err
}

// checkVersion returns an error if the binary cannot run the state in its active version.
func (s *State) checkVersion() error {
	isTooOld := s.version.active < s.supported.Oldest && !s.version.isInitial
	if isTooOld || s.version.active > s.supported.Newest {
		return &versionError{s.version.active, s.supported}
	}
	return s.checkRules()
}

// checkRules returns an error if the binary declares other rules for the active version than the group has stored. Otherwise it passes
// the version to the machine.
//
// A new group passes through versions for which its leader may no longer have the declarations, so the check waits for its first command.
func (s *State) checkRules() error {
	m, version := s.versioned(), s.version.active
	if m == nil {
		return nil
	}
	if declared := m.Rules(version); declared != s.rules && !s.version.isInitial {
		return rulesError(contract.ChangedRules(version, s.rules, declared))
	}
	m.SetVersion(version)
	return nil
}

// rulesError means that the binary would apply the commands of a version differently.
type rulesError string

func (e rulesError) Unwrap() error           { return ErrOtherVersion }
func (e rulesError) ErrorCode() errcode.Code { return errcode.IncompatibleBinary }
func (e rulesError) Error() string           { return "statemachine: " + string(e) + "; the data is intact" }

// storedVersion returns the version as snapshots store it. It includes isInitial only if the binary could not
// load the state otherwise, so that replicas write the same bytes.
func (s *State) storedVersion() serviceVersion {
	return serviceVersion{active: s.version.active, isInitial: s.version.active < s.supported.Oldest}
}

// impliedVersion is the version of data that stores none. It is never written.
var impliedVersion = serviceVersion{active: 1}

// appendTo appends the uvarint active<<1 | isInitial.
func (v serviceVersion) appendTo(dst []byte) []byte {
	encoded := uint64(v.active) << 1
	if v.isInitial {
		encoded |= 1
	}
	return binary.AppendUvarint(dst, encoded)
}

func (v *serviceVersion) parse(src []byte) error {
	d := codec.NewReader(src)
	encoded := d.Uvarint()
	v.active, v.isInitial = int(encoded>>1), encoded&1 != 0
	return checkEnd(&d, "service version")
}

// versionError means that the data needs a service version that the binary lacks.
type versionError struct {
	needed    int
	supported contract.Versions
}

func (e *versionError) Unwrap() error { return ErrOtherVersion }

func (e *versionError) ErrorCode() errcode.Code { return errcode.IncompatibleBinary }

func (e *versionError) Error() string {
	return fmt.Sprintf("statemachine: this program supports service %v, but the data requires version %d; the data is intact",
		e.supported, e.needed)
}
