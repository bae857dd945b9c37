package wal

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/vfs"
)

// Deprecated: Use [FrameIntact].
//
//go:fix inline
const FrameWhole = FrameIntact

// Deprecated: Use [FrameCorrupt].
//
//go:fix inline
const FrameDamaged = FrameCorrupt

// Deprecated: Use [CorruptionError].
//
//go:fix inline
type DamageError = CorruptionError

// Deprecated: Use [CorruptRegion].
//
//go:fix inline
type BadPlace = CorruptRegion

// Deprecated: Use [SuperblockReport].
//
//go:fix inline
type FloorReport = SuperblockReport

// Deprecated: This is internal to Connect, and has no replacement.
func Lookalikes(fs vfs.FS, dir string) string { return (*privateLog)(nil).DescribeStrayFiles(fs, dir) }

// Deprecated: Use [Log.Repair].
//
//go:fix inline
func (l *Log) Mend(group uint64, entries []*raftpb.Entry) error { return l.Repair(group, entries) }

// Deprecated: Use [Group.Corruption].
//
//go:fix inline
func (g *Group) Damage() *CorruptionError { return g.Corruption() }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) Covered() *CorruptionError { return private.Of(g).CoveredCorruption() }

// Deprecated: Use [Group.NextConfChange].
//
//go:fix inline
func (g *Group) NextChange(lo, hi uint64) uint64 { return g.NextConfChange(lo, hi) }

// Deprecated: Use [Report.Intact].
//
//go:fix inline
func (r *Report) Whole() bool { return r.Intact() }

// Deprecated: Use [Group.SetEvictionHint].
//
//go:fix inline
func (g *Group) Applied(applied, minMatch uint64) { g.SetEvictionHint(applied, minMatch) }

// Deprecated: This is internal to Connect, and has no replacement.
func (l *Log) Deleted() (d Deletion, err error) { return private.Of(l).Deleted() }

// Deprecated: This is internal to Connect, and has no replacement.
func (g *Group) CoveredCorruption() *CorruptionError { return private.Of(g).CoveredCorruption() }

// Deprecated: This is internal to Connect, and has no replacement.
func DescribeStrayFiles(fs vfs.FS, dir string) string {
	return (*privateLog)(nil).DescribeStrayFiles(fs, dir)
}

// Deprecated: This is internal to Connect, and has no replacement.
func (l *Log) SaveSpace(on bool) { private.Of(l).SaveSpace(on) }
