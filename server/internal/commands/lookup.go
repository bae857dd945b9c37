package commands

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
)

// The name that a client sends may differ from the name in the log: a request can resolve to a subcommand, or to an extension
// (see server.CommandSpec.Extends).

type subcommandSet struct {
	byName     map[string]*Spec // keyed by name, without the parent's name
	isImplicit bool             // set if the service declares only the subcommands, and not their parent
}

// Find resolves a request to a command, ignoring case, or returns nil. It allocates only to lowercase a name longer than 32
// bytes.
func (t Table) Find(args [][]byte) *Spec {
	spec := t.lookup(args[0])
	if spec == nil || spec.subcommands == nil && spec.Extension == nil {
		return spec
	}
	return spec.resolve(args[1:])
}

func (t Table) lookup(name []byte) *Spec {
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

// resolve returns the command that handles a request for s with these arguments: s, a subcommand, or the extension of either.
func (s *Spec) resolve(args [][]byte) *Spec {
	argc := 1 + len(args)
	if s.subcommands != nil && len(args) > 0 {
		var buffer [32]byte
		if sub := s.subcommands.byName[string(AppendLower(buffer[:0], args[0]))]; sub != nil {
			s, args = sub, args[1:]
		}
	}
	if e := s.Extension; e != nil && e.Accepts(argc) && (e.When == nil || e.matches(args)) {
		return e
	}
	return s
}

// matches calls s.When. It treats a panic as no match, so that a client's arguments cannot crash the node.
func (s *Spec) matches(args [][]byte) bool {
	defer func() { _ = recover() }()
	return (*s.When)(Request{Name: s.Name, Args: args})
}

// NameArgs returns the number of leading arguments that form the command's name.
func (s *Spec) NameArgs() int {
	if s.isSubcommand {
		return 2
	}
	return 1
}

// Subcommands returns the subcommands that clients can call, sorted by name.
func (s *Spec) Subcommands() (list []*Spec) {
	if s.subcommands == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.subcommands.byName)) {
		if sub := s.subcommands.byName[name]; sub.Extends == "" {
			list = append(list, sub)
		}
	}
	return list
}

// RedisName returns the name as Redis prints it, such as "script|load".
func (s *Spec) RedisName() string { return strings.Replace(s.Name, " ", "|", 1) }

// linkSubcommand adds a subcommand to its parent. If the service has not declared the parent, it creates one that rejects every
// request.
func (t Table) linkSubcommand(spec *Spec) {
	first, second, ok := strings.Cut(spec.Name, " ")
	if !ok {
		return
	}
	parent := t[first]
	if parent == nil {
		parent = &Spec{Name: first, Arity: -2, Kind: spec.Kind, IsQuick: new(atomic.Bool), RequiresUpgrade: true,
			Doc: Doc{Syntax: "subcommand [argument ...]"}, Check: new(unknownSubcommand),
			subcommands: &subcommandSet{byName: map[string]*Spec{}, isImplicit: true}}
		t[first] = parent
	}
	if parent.subcommands == nil {
		parent.subcommands = &subcommandSet{byName: map[string]*Spec{}}
	}
	if parent.subcommands.isImplicit && spec.Kind == Read {
		parent.Kind = Read // so that read-only users also get the "unknown subcommand" error
	}
	parent.subcommands.byName[second] = spec
}

func unknownSubcommand(w Request) error {
	return fmt.Errorf("ERR unknown subcommand '%.*s' of '%s'", EchoBytes, w.Args[0], w.Name)
}

// linkExtension attaches an extension to its base command.
func (t Table) linkExtension(spec *Spec) error {
	if spec.Extends == "" {
		if spec.When != nil {
			return fmt.Errorf("server: command %s is declared with When, which requires Extends with the name that clients call", spec.Name)
		}
		return nil
	}
	base := t[spec.Extends]
	if base == nil || base == spec || base.Extension != nil || base.isSubcommand != spec.isSubcommand ||
		base.Kind != spec.Kind && spec.When == nil {
		return fmt.Errorf("server: command %s extends %s: the base command must exist and be extended only once; "+
			"both or neither must be subcommands; and without When, both must be reads or both writes", spec.Name, spec.Extends)
	}
	base.Extension = spec
	return nil
}
