package server

import (
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/server/internal/commands"
)

// appendDocs appends the documentation of commands, from which redis-cli shows hints. Without names it is that of all.
func (c *respConn) appendDocs(dst []byte, known map[string]*commands.Spec, names []string) []byte {
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(known))
	}
	names = slices.DeleteFunc(names, func(name string) bool { return known[name] == nil })
	dst = c.client.version.AppendMap(dst, len(names))
	for _, name := range names {
		dst = resp.AppendBulk(dst, name)
		dst, _ = appendAnswer(dst, c.client.version, docsOf(known[name]))
	}
	return dst
}

// docsOf returns what COMMAND DOCS tells of a command. A typed one knows the names of its arguments.
func docsOf(s *commands.Spec) []value.Member {
	doc := s.Doc
	if d := s.Declaration; d != nil {
		doc = commands.Doc{Syntax: strings.TrimSpace(strings.TrimPrefix(d.Usage(), d.Name)), Summary: d.Summary}
	}
	members := []value.Member{{Name: "summary", Value: doc.Summary}, {Name: "since", Value: "1.0.0"},
		{Name: "group", Value: "generic"}}
	arguments := []any{}
	for _, text := range splitSyntax(doc.Syntax) {
		arguments = append(arguments, argumentDoc(text))
	}
	if len(arguments) > 0 {
		members = append(members, value.Member{Name: "arguments", Value: arguments})
	}
	return members
}

// splitSyntax cuts "key value [EX seconds]" at the spaces outside of brackets.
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
func argumentDoc(text string) []value.Member {
	flags := flagSet{}
	if inner, isOptional := strings.CutPrefix(text, "["); isOptional {
		text, flags = strings.TrimSuffix(inner, "]"), flags.with("optional")
	}
	if one, isMultiple := strings.CutSuffix(text, "..."); isMultiple && !strings.Contains(one, "[") {
		text, flags = strings.TrimSpace(one), flags.with("multiple")
	}
	members := []value.Member{{Name: "name", Value: strings.ToLower(text)}, {Name: "type", Value: "string"},
		{Name: "display_text", Value: text}}
	if len(flags) > 0 {
		members = append(members, value.Member{Name: "flags", Value: flags})
	}
	return members
}
