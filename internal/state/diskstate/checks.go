package diskstate

import "github.com/connectraft/connect/internal/state/value"

// Sample returns the checksum that replicas compare. It has no sums if an element cannot be decoded, or after a failure, which the next
// command reports.
func (m *Machine) Sample(sum value.DigestFunc) (sample value.Digest) {
	_ = m.run(func(s *store) error {
		s.scope.IsReadOnly, s.scope.IsSampling = true, true
		defer func() { s.scope.IsSampling = false }()
		sample = m.inner.Sample(sum)
		return nil
	})
	return sample
}

// DetectLostChanges sets backing.Scope.DetectsLostChanges until the next Open or Restore. The machine must be open.
func (m *Machine) DetectLostChanges() { m.store.Load().scope.DetectsLostChanges = true }
