package transport

// Deprecated: Use [Transport.SetAddressHint].
//
//go:fix inline
func (t *Transport) SetSearch(id uint64, address string) { t.SetAddressHint(id, address) }
