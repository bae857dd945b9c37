package redis

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/server/internal/commands"
)

// handleCommand implements COMMAND, which describes both service and builtin commands.
func handleCommand(c *connection, dst []byte, argv [][]byte) []byte {
	known := c.allCommands()
	if len(argv) == 1 {
		return appendCommands(dst, c.client.version, known, slices.Sorted(maps.Keys(known)))
	}
	names := make([]string, 0, len(argv)-2)
	for _, arg := range argv[2:] {
		names = append(names, strings.ToLower(string(arg)))
	}
	switch {
	case is(argv[1], "count") && len(names) == 0:
		return resp.AppendInt(dst, int64(len(known)))
	case is(argv[1], "list") && len(names) == 0:
		return appendBulks(dst, slices.Sorted(maps.Keys(known)))
	case is(argv[1], "info"):
		if len(names) == 0 {
			names = slices.Sorted(maps.Keys(known))
		}
		return appendCommands(dst, c.client.version, known, names)
	case is(argv[1], "docs"):
		return appendDocs(dst, c.client.version, known, names)
	case is(argv[1], "getkeys") && len(names) > 0:
		return appendKeysOf(dst, cmp.Or(c.backend.Commands.Find(argv[2:]), known[names[0]]), argv[2:])
	}
	return unknownSubcommand(dst, argv)
}

// allCommands returns the commands that clients can call, by name.
func (p *Protocol) allCommands() map[string]*commands.Spec {
	all := make(map[string]*commands.Spec, len(p.builtins)+len(p.backend.Commands))
	for name, b := range p.builtins {
		all[name] = &b.Spec
	}
	for name, spec := range p.backend.Commands {
		if spec.Extends == "" && spec.NameArgs() == 1 && !spec.IsInternal() && !spec.IsInProcess() {
			all[name] = withExtension(spec)
		}
	}
	return all
}

// withExtension returns a command as clients see it: merged with the command that extends it.
func withExtension(s *commands.Spec) *commands.Spec {
	if s.Extension == nil {
		return s
	}
	merged, extension := *s, s.Extension
	if merged.Arity = -min(max(s.Arity, -s.Arity), max(extension.Arity, -extension.Arity)); extension.Doc != (commands.Doc{}) {
		merged.Doc = extension.Doc
	}
	if extension.Kind == commands.Write {
		merged.Kind = commands.Write
	}
	return &merged
}

func appendCommands(dst []byte, v resp.Version, known map[string]*commands.Spec, names []string) []byte {
	dst = resp.AppendArray(dst, len(names))
	for _, name := range names {
		if spec := known[name]; spec != nil {
			dst = commands.AppendTree(dst, v, commandInfo(spec))
		} else {
			dst = v.AppendNullArray(dst)
		}
	}
	return dst
}

// commandInfo returns the ten fields of COMMAND INFO: name, arity, flags, first key, last key, step, categories, tips, key
// specifications and subcommands.
func commandInfo(s *commands.Spec) []any {
	flags := commands.Flags{"write"}
	if s.Kind == commands.Read {
		flags[0] = "readonly"
	}
	if s.Waits {
		flags = append(flags, "blocking")
	}
	if s.KeysBy != nil {
		flags = append(flags, "movablekeys")
	}

	var subcommands []any
	for _, sub := range s.Subcommands() {
		subcommands = append(subcommands, commandInfo(withExtension(sub)))
	}
	return []any{s.RedisName(), int64(s.Arity), flags,
		int64(s.Keys.First), int64(s.Keys.Last), int64(s.Keys.Step),
		commands.Flags{}, []any{}, []any{}, subcommands}
}

func appendBulks[T string | []byte](dst []byte, items []T) []byte {
	dst = resp.AppendArray(dst, len(items))
	for _, item := range items {
		dst = resp.AppendBulk(dst, item)
	}
	return dst
}

func appendKeysOf(dst []byte, s *commands.Spec, argv [][]byte) []byte {
	switch {
	case s == nil:
		return resp.AppendError(dst, "ERR Invalid command specified")
	case !s.Accepts(len(argv)):
		return resp.AppendError(dst, "ERR Invalid number of arguments specified for command")
	}
	keys := keysOf(s, argv)
	if len(keys) == 0 {
		return resp.AppendError(dst, "ERR The command has no key arguments")
	}
	return appendBulks(dst, keys)
}

func keysOf(s *commands.Spec, argv [][]byte) (keys []string) {
	if s.KeysBy != nil {
		defer func() { _ = recover() }() // one client's arguments must not crash the node
		return (*s.KeysBy)(commands.Request{Name: s.Name, Args: argv[s.NameArgs():]})
	}
	k := s.Keys
	last := k.Last
	if last < 0 {
		last += len(argv)
	}
	for i := k.First; 0 < i && i <= last && i < len(argv); i += k.Step {
		keys = append(keys, string(argv[i]))
	}
	return keys
}
