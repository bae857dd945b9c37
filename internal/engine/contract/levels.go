package contract

// NewestFormat is the value of rollout.NewestFormat.
const NewestFormat = 15

// ExactFormat is the first level at which a state keeps its time zones and its shared references.
const ExactFormat = 14

// ReferencesFormat is the first level at which a snapshot has value.AllNotes, a refused Put leaves
// shared memory alone, and a replaced Table keeps its unique indexes.
const ReferencesFormat = 15

// CollectionsFormat is the first level with the current behavior of Tables, indexes and feeds.
// Below it they keep their earlier behavior, so that old logs replay to the same state.
const CollectionsFormat = 14

// FormatRecord is the key of the record in which an on-disk state has its level, as a uvarint.
const FormatRecord = "format"

// Leveled is implemented by machines that need their group's format level; see rollout.Format. A
// machine has NewestFormat until SetFormat is called.
type Leveled interface {
	// SetFormat sets the level for the following commands, reads and snapshots.
	SetFormat(level int)
	// Format returns that level.
	Format() int
}
