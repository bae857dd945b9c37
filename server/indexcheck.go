package server

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/statemachine"
)

// indexCheck rejects a binary that has edited the key function of an index. Its methods accept a nil
// receiver.
//
// A mismatch between rows and entries is no proof of an edit, because a program may have changed a
// row in place. So a binary whose indexes match at the start of a group creates a marker file with its
// ID, and removes it as soon as it finds a mismatch in data that a restart could load. A mismatch
// with the marker of another binary is then caused by the new key function.
//
// Without a marker, as in restored data or data from before release 0.14, the status only reports a mismatch.
type indexCheck struct {
	server  *Server
	group   uint64
	machine typed.Machine
	// isMarked is set while the marker has this binary's ID.
	isMarked bool
}

// newIndexCheck returns nil if the service has no index.
func (s *Server) newIndexCheck(group uint64, machine statemachine.Machine) *indexCheck {
	isIndex := func(d *typed.Declaration) bool { return strings.HasPrefix(d.Name, "index ") }
	if !slices.ContainsFunc(s.service.internal, isIndex) {
		return nil
	}
	return &indexCheck{server: s, group: group, machine: machine.(typed.Machine)}
}

func (c *indexCheck) path() string {
	return filepath.Join(c.server.backend.Config.Node.Data, datadir.MatchingIndexes, fmt.Sprint(c.group))
}

// CheckStart implements drive.StartChecker. It ignores errors of the marker, so that a full disk
// only disables the check.
func (c *indexCheck) CheckStart() error {
	if c == nil {
		return nil
	}
	name, binary := c.machine.OutdatedIndex(), fmt.Sprintf("%016x", c.server.binaryID())
	if name == "" {
		_ = os.Mkdir(filepath.Dir(c.path()), 0o700)
		_ = os.WriteFile(c.path(), []byte(binary), 0o600)
		c.isMarked = true
		return nil
	}

	previous, _ := os.ReadFile(c.path())
	override := c.server.override()
	if len(previous) == 0 || string(previous) == binary || override.IsSet {
		c.unmark()
		return nil
	}

	err := errcode.IncompatibleBinary.Errorf("this program is incompatible with the data of group %d, which "+
		"was not modified: the key function of the index %s has changed, so existing rows would not be found. "+
		`Run the previous binary, and see "Replace an index" in docs/services.md. If the function is unchanged, `+
		"set %s", c.group, name, override.Setting)
	if c.group != backend.FirstGroup { // other groups must not use the function, even if their samples match
		private.Of(c.server.backend.Node).Fail(err)
	}
	return err
}

// verify removes the marker if the current state has a mismatch.
func (c *indexCheck) verify() {
	if c != nil && c.isMarked && c.machine.HasIndexMismatch() {
		c.unmark()
	}
}

// afterLoad removes the marker if a peer's state has a mismatch.
func (c *indexCheck) afterLoad() {
	if c != nil && c.isMarked && c.machine.OutdatedIndex() != "" {
		c.unmark()
	}
}

func (c *indexCheck) unmark() {
	c.isMarked = false
	_ = os.Remove(c.path())
	_ = vfs.OS{}.SyncName(c.path())
}
