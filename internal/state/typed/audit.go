package typed

import "sync/atomic"

// Audit records how one request uses Maps and indexes, for package smtest.
type Audit struct {
	// OnError is called before Put or an index query returns an error.
	OnError func(error)
	// QueriedAdded is set by a query of an index that could be incomplete in production. HoldsBuilds makes such queries fail.
	QueriedAdded atomic.Bool
	HoldsBuilds  bool
	// QueriedRemoved holds the *Declaration of an index that was queried although the active version has removed it.
	// An atomic.Pointer would be instantiated again in the main package of every service.
	QueriedRemoved atomic.Value
	// ModifiedScanned is set once an atomic write has modified an element that it had only scanned.
	ModifiedScanned bool
	// Copied is the number of elements that the last atomic write copied, and Changed is the number of its changes to such elements.
	Copied, Changed int
}

// Record passes err to OnError, and returns it. a may be nil.
func (a *Audit) Record(err error) error {
	if a != nil {
		a.OnError(err)
	}
	return err
}
