package replaycheck

import (
	"fmt"
	"os"
	"slices"
)

// OverrideVariable is the environment variable that disables the check. Its value identifies one binary
// or one update of the zone data, so a forgotten override does not affect later deployments.
const OverrideVariable = "CONNECT_ACCEPT_BINARY"

// RequiredOverride returns "" if a binary can replay all logs of a data directory without being
// stopped by the check. Otherwise it returns the setting that disables the check.
func RequiredOverride(dir string, binary uint64, logs map[uint64]Range) string {
	r := newRecorder(dir, binary)
	_ = r.load(logs) // Open reports an unreadable file
	for group, recorded := range r.loaded {
		if c := recorded.baseline(logs[group]); len(recorded.entries) > 0 && !r.isAccepted(recorded, &c) {
			return r.override(&c)
		}
	}
	return ""
}

// isAccepted reports whether this program may change what a group has recorded. c is the group's baseline.
func (r *Recorder) isAccepted(recorded record, c *checkpoint) bool {
	isRestart := recorded.previousBinary() == r.program
	isOverridden := OverrideVariable+"="+os.Getenv(OverrideVariable) == r.override(c)
	return r.program == 0 || isRestart || isOverridden || r.restoresData(recorded, c)
}

// restoresData reports whether this program has run here before, and the record of the previous one
// is no evidence of what clients have received.
func (r *Recorder) restoresData(recorded record, c *checkpoint) bool {
	position := slices.Index(recorded.binaries, r.program)
	if position < 0 {
		return false
	}

	undoesUnusedDeployment := c.IsUnused && position == len(recorded.binaries)-2
	return c.IsOverruled || undoesUnusedDeployment || slices.Contains(r.rejected, recorded.previousBinary())
}

// hasSameBinary reports whether at most the zone data has changed since a checkpoint.
func (r *Recorder) hasSameBinary(c *checkpoint) bool {
	return c.Binary == programID(r.binary, c.ZoneData)
}

// override returns the setting that accepts this program after a checkpoint.
func (r *Recorder) override(c *checkpoint) string {
	id := r.binary
	if r.hasSameBinary(c) {
		id = r.program
	}
	return fmt.Sprintf("%s=%016x", OverrideVariable, id)
}

// advice explains how to continue after this program has failed to reproduce a checkpoint.
func (r *Recorder) advice(c *checkpoint) string {
	var advice string
	if c.ZoneData != "" && c.ZoneData != r.zoneData {
		advice = fmt.Sprintf("the time zone data has changed from %s to %s, so set ZONEINFO to a directory "+
			"or zip file with the former; ", c.ZoneData, r.zoneData)
	}
	if !r.hasSameBinary(c) {
		advice += "start the binary that ran last, and make the change only in a new service version " +
			"(in a RESP service, a new command); "
	}
	return advice + "to accept the change instead, which can alter acknowledged writes, set " + r.override(c)
}
