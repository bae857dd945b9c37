package server

import (
	"cmp"
	"errors"
	"io"

	"github.com/connectraft/connect/internal/system/executable"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/startup/outcomes"
)

// startReplayCheck starts recording whether each write of a typed service succeeds, so that a replay by a later binary can be
// checked against the record. No group may have started yet.
func (s *Server) startReplayCheck(n *node.Node) {
	if s.types != nil {
		s.outcomes = outcomes.Open(s.backend.Config.Node.Data, cmp.Or(s.options.binaryID, executable.ID()), positions{n}, s.backend.Logger)
	}
}

// postponeSnapshot fails a snapshot while a new binary's replay is still being checked. The previous binary might be unable to
// read that snapshot, which would prevent the rollback. The node tries again after the next snapshot interval.
func postponeSnapshot(io.Writer) error {
	return errors.New("snapshot postponed until this binary has replayed the log")
}

// positions implements outcomes.Node.
type positions struct{ node *node.Node }

func (p positions) Applied(group uint64) (uint64, bool) {
	if g := p.node.Group(group); g != nil {
		return g.Applied(), true
	}
	return 0, false
}

func (p positions) Committed(group uint64) uint64 {
	if g := p.node.Group(group); g != nil {
		return g.Status().Commit
	}
	return 0
}

func (p positions) Logs() map[uint64]outcomes.Range {
	log, _ := private.Of(p.node).Storage()
	ranges := map[uint64]outcomes.Range{}
	for _, id := range log.Groups() {
		ranges[id] = outcomes.Range{First: log.Group(id).FirstIndex(), Last: log.Group(id).LastIndex()}
	}
	return ranges
}
