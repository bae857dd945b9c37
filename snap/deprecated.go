package snap

// Deprecated: Use [CorruptionError].
//
//go:fix inline
type DamageError = CorruptionError

// Deprecated: Use [Store.IsMissing].
//
//go:fix inline
func (s *Store) IsGone(m Manifest) bool { return s.IsMissing(m) }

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
