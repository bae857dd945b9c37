package typecheck

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/snap"
)

// CheckSnapshot returns an error with the code errcode.IncompatibleBinary if the binary would misread
// a peer's snapshot. layout is the JSON of that peer's Record.State. A missing field is left to the
// decoder, which rejects it if it is set.
func (t *Types) CheckSnapshot(layout []byte, r *snap.Reader, override Override) error {
	var sender value.Layout
	if err := errors.Join(json.Unmarshal(layout, &sender), sender.Validate()); err != nil {
		return fmt.Errorf("read the types of the snapshot: %w", err)
	}
	c := newCheck(&Record{Types: Types{State: sender}}, t)
	mayBeMisread := func(d *typediff.Difference) bool { return d.Kind != typediff.Missing }
	if override.IsSet || !slices.ContainsFunc(c.state.Differences, mayBeMisread) {
		return nil
	}

	meta := r.Meta()
	scan := func(state io.Reader) { c.checkState(state, "snapshot", meta.Group, meta.Index, false) }
	// Only the preamble can fail here. It then fails the installation too, with the right advice.
	_ = apply.New(stateReader{read: scan}).Restore(apply.Position{Index: meta.Index, Members: meta.ConfState}, r)
	if problems := c.findings(certain); len(problems) > 0 {
		return errcode.IncompatibleBinary.Errorf("this program is incompatible with another member's snapshot, "+
			"which was not installed: %s. If you are sure that this program reads the data correctly, set %s",
			strings.Join(problems, "; "), override.Setting)
	}
	return nil
}
