package smtest

import (
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/statemachine"
)

// judgeCode warns of the methods of a typed service that are never called.
func (c *check) judgeCode() {
	if c.newState != nil {
		c.judgeMethods(c.stateType, reflect.TypeFor[statemachine.Waker]())
		c.judgeMethods(c.stateType, reflect.TypeFor[statemachine.Snapshotter]())
		c.judgeMethods(c.stateType, reflect.TypeFor[statemachine.Hasher]())
		c.judgeMethods(c.stateType, reflect.TypeFor[statemachine.Freezer]())
	}
	var seen []*typed.Declaration
	for _, r := range c.requests {
		d := private.Of(r).Declaration()
		if d == nil || d.IsInternal || slices.Contains(seen, d) || c.exempts(d.Name) {
			continue
		}
		seen = append(seen, d)
		c.tally.of(d.Name, d) // so that source reads its package
		c.judgeMethods(reflect.PointerTo(argumentsOf(d)), reflect.TypeFor[typed.Validator]())
	}
}

// judgeMethods warns of a type that has a method of an optional interface and does not implement it.
func (s *subject) judgeMethods(t, capability reflect.Type) {
	if t.Implements(capability) {
		return
	}
	var want string
	for m := range capability.Methods() {
		want += "\n\t" + m.Name + m.Type.String()[len("func"):]
	}
	for m := range capability.Methods() {
		// A method with arguments and two results is a command that happens to have the name.
		if own, ok := t.MethodByName(m.Name); ok && (own.Type.NumIn() == 1 || own.Type.NumOut() != 2) {
			s.warn("Connect never calls the method %s%s of %v, because the type does not have exactly these methods:%s", m.Name,
				s.place(own.Func.Interface()), t, want)
			return
		}
	}
}

func argumentsOf(d *typed.Declaration) reflect.Type {
	function := reflect.TypeOf(d.Func)
	return function.In(function.NumIn() - 1)
}
