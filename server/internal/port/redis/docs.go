package redis

import (
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/protocol/resp"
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
		dst = appendDoc(dst, v, known[name])
	}
	return dst
}

// appendDoc appends the documentation of one command. For a typed command, it is derived from the declaration.
func appendDoc(dst []byte, v resp.Version, s *commands.Spec) []byte {
	doc := s.Doc
	if d := s.Declaration; d != nil {
		doc = commands.Doc{Syntax: strings.TrimSpace(strings.TrimPrefix(d.Usage(), d.Name)), Summary: d.Summary}
	}
	arguments := splitSyntax(doc.Syntax)
	dst = v.AppendMap(dst, 3+min(len(arguments), 1))
	dst = appendField(dst, "summary", doc.Summary)
	dst = appendField(dst, "since", "1.0.0")
	dst = appendField(dst, "group", "generic")
	if len(arguments) == 0 {
		return dst
	}
	dst = resp.AppendArray(resp.AppendBulk(dst, "arguments"), len(arguments))
	for _, text := range arguments {
		dst = appendArgumentDoc(dst, v, text)
	}
	return dst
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

// appendArgumentDoc describes one argument: "key", "key...", "[key]" or "[EX seconds]".
func appendArgumentDoc(dst []byte, v resp.Version, text string) []byte {
	var flags []string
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
	dst = v.AppendMap(dst, 3+min(len(flags), 1))
	dst = appendField(dst, "name", strings.ToLower(text))
	dst = appendField(dst, "type", "string")
	dst = appendField(dst, "display_text", text)
	if len(flags) == 0 {
		return dst
	}
	return appendFlags(resp.AppendBulk(dst, "flags"), v, flags...)
}

func appendField(dst []byte, name, text string) []byte {
	return resp.AppendBulk(resp.AppendBulk(dst, name), text)
}
