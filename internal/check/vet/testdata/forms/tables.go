package forms

import (
	"time"

	sm "github.com/connectraft/connect/statemachine"
)

type Registry struct {
	Used    int
	Names   sm.Table[int, string]
	Indexes sm.Indexes
}

func names(r *Registry) *sm.Table[int, string] { return &r.Names }

// spend may fail halfway, because the service is atomic.
func (r *Registry) spend(_ sm.Meta, n int) (int, error) {
	r.Used += n
	if r.Used > 10 {
		return 0, ErrFull
	}
	return r.Used, nil
}

func (r *Registry) lookUp(id int) (string, error) {
	r.Names.Delete(id) // want a read changes the state
	return "", nil
}

var RegistryDeclarations = []sm.On[*Registry]{
	sm.Atomic[*Registry](), sm.Write("spend", (*Registry).spend), sm.Read("look-up", (*Registry).lookUp),
	sm.Index("recent", names, func(name string) sm.Key {
		return sm.NewKey(name, time.Now()) // want reads the local clock
	}),
}
