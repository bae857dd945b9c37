package commands

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
)

// A client's first word is not always the name of the command in the log: a subcommand has a name of two words, and a command may
// have an extension that takes some of its calls. This file links these commands, and chooses among them.

// family has the subcommands of a command.
type family struct {
	subcommands map[string]*Spec // by their second word
	isMadeUp    bool             // the service has not declared the command of the first word
}

// Find returns the command that a client calls with these words, in any case, or nil. It allocates only for a name of more than
// 32 bytes that is not found as it is.
func (t Table) Find(words [][]byte) *Spec {
	spec := t.named(words[0])
	if spec == nil || spec.family == nil && spec.Extension == nil {
		return spec
	}
	return spec.choose(words[1:])
}

func (t Table) named(name []byte) *Spec {
	spec := t[string(name)]
	if spec == nil {
		var buffer [32]byte
		spec = t[string(AppendLower(buffer[:0], name))]
	}
	if spec == nil || spec.isSubcommand || spec.IsInternal() {
		return nil
	}
	return spec
}

// choose returns the command that is meant by the name of s and the words after it: s, a subcommand, or the extension of either.
func (s *Spec) choose(args [][]byte) *Spec {
	words := 1 + len(args)
	if s.family != nil && len(args) > 0 {
		var buffer [32]byte
		if sub := s.family.subcommands[string(AppendLower(buffer[:0], args[0]))]; sub != nil {
			s, args = sub, args[1:]
		}
	}
	if e := s.Extension; e != nil && e.Accepts(words) && (e.When == nil || e.takes(args)) {
		return e
	}
	return s
}

// takes runs s.When. After a panic the call stays with the older command: one client's arguments must not crash the node.
func (s *Spec) takes(args [][]byte) bool {
	defer func() { _ = recover() }()
	return (*s.When)(Words{Name: s.Name, Args: args})
}

// NameWords returns how many words of a call are the name of the command.
func (s *Spec) NameWords() int {
	if s.isSubcommand {
		return 2
	}
	return 1
}

// Subcommands returns the subcommands that clients can call, in the order of their names.
func (s *Spec) Subcommands() (list []*Spec) {
	if s.family == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.family.subcommands)) {
		if sub := s.family.subcommands[name]; sub.Extends == "" {
			list = append(list, sub)
		}
	}
	return list
}

// RedisName returns the name as Redis prints it: with a bar before a subcommand.
func (s *Spec) RedisName() string { return strings.Replace(s.Name, " ", "|", 1) }

// adopt links a subcommand to the command of its first word. Unless the service has declared that command, it gets one that refuses
// every call.
func (t Table) adopt(spec *Spec) {
	first, second, ok := strings.Cut(spec.Name, " ")
	if !ok {
		return
	}
	parent := t[first]
	if parent == nil {
		parent = &Spec{Name: first, Arity: -2, Kind: spec.Kind, IsQuick: new(atomic.Bool), IsLater: true,
			Doc: Doc{Syntax: "subcommand [argument ...]"}, Check: new(unknownSubcommand),
			family: &family{subcommands: map[string]*Spec{}, isMadeUp: true}}
		t[first] = parent
	}
	if parent.family == nil {
		parent.family = &family{subcommands: map[string]*Spec{}}
	}
	if parent.family.isMadeUp && spec.Kind == Read {
		parent.Kind = Read // a user who may only read learns of a typing error, too
	}
	parent.family.subcommands[second] = spec
}

func unknownSubcommand(w Words) error {
	return fmt.Errorf("ERR unknown subcommand '%.*s' of '%s'", EchoBytes, w.Args[0], w.Name)
}

// extend links a command to the older command that it extends.
func (t Table) extend(spec *Spec) error {
	if spec.Extends == "" {
		if spec.When != nil {
			return fmt.Errorf("server: command %s is declared with When, which requires Extends with the name that clients call", spec.Name)
		}
		return nil
	}
	older := t[spec.Extends]
	if older == nil || older == spec || older.Extension != nil || older.isSubcommand != spec.isSubcommand ||
		older.Kind != spec.Kind && spec.When == nil {
		return fmt.Errorf("server: command %s extends %s: the base command must exist and be extended only once; "+
			"both or neither must be subcommands; and without When, both must be reads or both writes", spec.Name, spec.Extends)
	}
	older.Extension = spec
	return nil
}
