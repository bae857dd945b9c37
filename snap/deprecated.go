package snap

import "github.com/connectraft/connect/internal/system/private"

// Deprecated: Use [CorruptionError].
//
//go:fix inline
type DamageError = CorruptionError

// Deprecated: This is internal to Connect, and has no replacement.
func (s *Store) IsGone(m Manifest) bool { return private.Of(s).IsMissing(m) }

// Deprecated: Use [Store.RemoveBeforeExcept].
//
//go:fix inline
func (s *Store) RemoveBeforeBut(group, index uint64, except ...uint64) error {
	return s.RemoveBeforeExcept(group, index, except...)
}

// Deprecated: Use [Writer.SyncIncrementally].
//
//go:fix inline
func (w *Writer) SyncAlong() { w.SyncIncrementally() }

// Deprecated: This is internal to Connect, and has no replacement.
func (s *Store) IsMissing(m Manifest) bool { return private.Of(s).IsMissing(m) }

// Deprecated: This is internal to Connect, and has no replacement.
func (s *Store) PartialGroups() []uint64 { return private.Of(s).PartialGroups() }
