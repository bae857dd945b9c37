package diskstate

import (
	"go.etcd.io/bbolt"
)

// DenyGrowth makes a pending background commit fail if it needs to extend the file.
func (m *Machine) DenyGrowth() { m.store.Load().db.MaxSize = 1 }

// ShrinkMapping maps only the present file, so that bbolt must remap it when it grows.
func (m *Machine) ShrinkMapping() (err error) {
	s := m.store.Load()
	path := s.db.Path()
	s.endRead()
	if err := s.db.Close(); err != nil {
		return err
	}
	if s.db, err = bbolt.Open(path, 0o600, &bbolt.Options{NoSync: true}); err != nil {
		return err
	}
	return s.resumeRead(nil)
}
