package redis

import (
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/server/internal/commands"
)

// appendDocs implements COMMAND DOCS, which redis-cli uses for hints. If names is empty, it documents all commands.
func appendDocs(dst []byte, v resp.Version, known map[string]*commands.Spec, names []string) []byte {
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(known))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return known[name] == nil })
	dst = v.AppendMap(dst, len(names))
	for _, name := range names {
		dst = resp.AppendBulk(dst, name)
		dst = commands.AppendTree(dst, v, commandDoc(known[name]))
	}
	return dst
}

// commandDoc returns the documentation of one command. For a typed command, it is derived from the declaration.
func commandDoc(s *commands.Spec) []jsonform.Member {
	doc := s.Doc
	if d := s.Declaration; d != nil {
		doc = commands.Doc{Syntax: strings.TrimSpace(strings.TrimPrefix(d.Usage(), d.Name)), Summary: d.Summary}
	}

	var arguments []any
	for _, text := range splitSyntax(doc.Syntax) {
		arguments = append(arguments, argumentDoc(text))
	}
	reply := fields("summary", doc.Summary, "since", "1.0.0", "group", "generic")
	if len(arguments) == 0 {
		return reply
	}
	return append(reply, fields("arguments", arguments)...)
}

// splitSyntax splits "key value [EX seconds]" at the spaces outside of brackets.
func splitSyntax(syntax string) (arguments []string) {
	depth := 0
	return strings.FieldsFunc(syntax, func(r rune) bool {
		switch r {
		case '[':
			depth++
		case ']':
			depth--
		}
		return r == ' ' && depth == 0
	})
}

// argumentDoc describes one argument: "key", "key...", "[key]" or "[EX seconds]".
func argumentDoc(text string) []jsonform.Member {
	var flags commands.Flags
	inner, isOptional := strings.CutPrefix(text, "[")
	if isOptional {
		text = strings.TrimSuffix(inner, "]")
	}
	if one, isMultiple := strings.CutSuffix(text, "..."); isMultiple && !strings.Contains(one, "[") {
		text, flags = strings.TrimSpace(one), append(flags, "multiple")
	}
	if isOptional {
		flags = append(flags, "optional")
	}

	reply := fields("name", strings.ToLower(text), "type", "string", "display_text", text)
	if len(flags) == 0 {
		return reply
	}
	return append(reply, fields("flags", flags)...)
}
