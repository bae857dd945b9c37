package diskstate

import "github.com/connectraft/connect/internal/value"

// Sample returns the checksum that replicas compare. It has no sums if an element cannot be decoded, or after a failure, which the next
// command reports.
func (m *Machine) Sample() value.Digest { return m.sample(m.inner.Sample) }

// Rows is like Sample, for row checksums.
func (m *Machine) Rows(seed uint64) value.Digest {
	return m.sample(func() value.Digest { return m.inner.Rows(seed) })
}

func (m *Machine) sample(checksum func() value.Digest) (sample value.Digest) {
	_ = m.run(func(s *store) error {
		s.scope.IsReadOnly, s.scope.IsSampling = true, true
		defer func() { s.scope.IsSampling = false }()
		sample = checksum()
		return nil
	})
	return sample
}

// DetectLostChanges sets backing.Scope.DetectsLostChanges until the next Open or Restore. The machine must be open.
func (m *Machine) DetectLostChanges() { m.store.Load().scope.DetectsLostChanges = true }
