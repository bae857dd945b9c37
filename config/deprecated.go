package config

// Deprecated: Use [TLS.ForNode].
//
//go:fix inline
func (t TLS) Of(id uint64) TLS { return t.ForNode(id) }
