package divergence

// Forget is like Reset, for a corrupt state. It also discards the checksums of responses, because the last entry may have failed midway.
func (m *Machine) Forget() {
	m.Reset()
	m.responses = nil
}
