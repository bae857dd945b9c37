package node

import (
	"errors"
	"fmt"
	"os"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/divergence"
	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/storage/datadir"
	"github.com/connectraft/connect/internal/vfs"
)

// diskState is the state of a group on disk. The goroutine that starts the group owns it first, then the apply stage.
type diskState struct {
	group   *drive.Group
	state   *apply.State
	machine *divergence.Machine
	dir     string
	opened  bool
	aside   bool // there may be a state that was set aside
	// hasClusterFile is true if the cluster file is known to name this node's cluster; see statecluster.go.
	hasClusterFile bool
}

var _ drive.StateStore = (*diskState)(nil)

// Open opens the state. A directory with files but without a commit holds an unfinished state, and is emptied.
func (s *diskState) Open() (found bool, err error) {
	s.aside, s.hasClusterFile = true, false
	if err := errors.Join(s.close(), (vfs.OS{}).MkdirAll(s.dir)); err != nil { // the group may have opened it before the WAL reset
		return false, err
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return false, err
	}
	found, err = s.open()
	if found {
		found, err = s.checkCluster()
		if !found {
			return false, err
		}
		s.machine.MarkUsed()
	}
	if found || err != nil || len(entries) == 0 {
		return found, err
	}
	if err := errors.Join(s.close(), os.RemoveAll(s.dir)); err != nil {
		return false, err
	}
	return false, s.openEmpty()
}

func (s *diskState) openEmpty() error {
	if err := (vfs.OS{}).MkdirAll(s.dir); err != nil {
		return err
	}
	found, err := s.open()
	if found {
		err = errors.New("the state machine reported existing state in an empty directory")
	}
	return err
}

// Replace sets the present state aside and opens an empty one.
func (s *diskState) Replace() error {
	s.aside = true
	s.machine.Forget()
	return s.replace(s.dir + datadir.SetAside)
}

func (s *diskState) replace(aside string) error {
	err := errors.Join(s.close(), os.RemoveAll(aside))
	if err == nil {
		err = os.Rename(s.dir, aside)
	}
	if err != nil {
		return fmt.Errorf("move the old state directory aside: %w", err)
	}
	return s.openEmpty()
}

// Commit commits the state, and then removes a state that was set aside.
func (s *diskState) Commit() error {
	err := s.state.Commit()
	if err == nil && !s.hasClusterFile {
		if err = s.writeClusterFile(); errors.Is(err, vfs.ErrNoSpace) {
			err = nil // as after a crash at this point, the next commit writes the file
		}
	}
	if err == nil && s.aside {
		s.aside = false
		err = os.RemoveAll(s.dir + datadir.SetAside)
	}
	return err
}

func (s *diskState) open() (found bool, err error) {
	s.machine.Reset()
	s.opened = true // a failed Open needs a Close too
	return s.state.Open(s.dir)
}

// close closes an open state, only once: a state machine may refuse a second Close.
func (s *diskState) close() error {
	if !s.opened {
		return nil
	}
	s.opened = false
	return s.state.Close()
}

// closeState closes the state on disk. The caller has stopped everything else of the group.
func (g *Group) closeState() error {
	if g.state == nil {
		return nil
	}
	if err := g.state.close(); err != nil {
		return fmt.Errorf("node %d: close the state of group %d: %w", g.node.options.ID, g.id, err)
	}
	return nil
}
