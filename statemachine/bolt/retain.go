package bolt

import (
	"errors"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
)

// BucketsWithRetain is like [Buckets], for a service whose backups can be split into shards. Each call of retain receives
// a copy of the source state, or of an earlier result, in one transaction. It must delete all data that belongs to keys for which owns returns false.
func BucketsWithRetain(retain func(tx *bbolt.Tx, owns func(key string) bool) error,
	names ...string) func(...statemachine.On[*bbolt.Tx]) (statemachine.Machine, error) {
	return func(commands ...statemachine.On[*bbolt.Tx]) (statemachine.Machine, error) {
		m, err := Buckets(names...)(commands...)
		if err != nil || retain == nil {
			return m, err
		}
		return &retainingMachine{m.(*machine), retain}, nil
	}
}

// retainingMachine adds the method that shard.Retain calls.
type retainingMachine struct {
	*machine
	retain func(*bbolt.Tx, func(string) bool) error
}

func (m *retainingMachine) Retain(owns func(key string) bool) error {
	if m.tx == nil {
		return errNotOpen
	}
	return errors.Join(m.retain(m.tx, owns), m.makeBuckets(m.tx))
}
