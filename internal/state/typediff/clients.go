package typediff

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// ClientChanges lists how a new version of an argument or response type affects clients of the old version.
type ClientChanges struct {
	// Breaking lists the changes that make an existing field unreadable, or change its meaning.
	Breaking []string
	// Warnings lists the changes that affect only some clients or values, such as a removed last field.
	Warnings []string
}

// CompareForClients compares two results of jsonform.Type.ClientLayout.
func CompareForClients(old, next value.Layout, isResponse bool) ClientChanges {
	c := clientComparer{Comparison: Compare(old, next), isResponse: isResponse, seen: map[*pair]bool{}}
	for _, d := range c.Differences {
		if d.Kind == Changed {
			c.Breaking = append(c.Breaking, d.What)
		} else {
			c.Warnings = append(c.Warnings, d.What)
		}
	}
	c.visit(c.root.to, "")
	return c.ClientChanges
}

// clientComparer finds the changes that Compare ignores because they do not affect stored values.
type clientComparer struct {
	*Comparison
	ClientChanges
	isResponse bool
	seen       map[*pair]bool
}

func (c *clientComparer) visit(p *pair, path string) {
	if p == nil || c.seen[p] {
		return
	}
	c.seen[p] = true
	old, next := &c.stored[p.stored], &c.current[p.current]
	retyped := fmt.Sprintf("%s was %s and is now %s", cmp.Or(path, "the type"), c.stored.Name(p.stored), c.current.Name(p.current))
	if old.JSONForm != next.JSONForm {
		change := retyped + ", which"
		if c.stored.Name(p.stored) == c.current.Name(p.current) {
			change = cmp.Or(path, "the type") + " now"
		}
		c.Breaking = append(c.Breaking, change+" has a different JSON encoding")
	} else if c.isResponse && old.IsNarrower(next) {
		c.Warnings = append(c.Warnings, retyped+", so values may not fit the old type")
	}
	for i, e := range p.edges {
		inner := path
		if e.to != nil && i < min(len(old.JSONFields), len(next.JSONFields)) {
			inner = strings.TrimPrefix(path+"."+old.Fields[i], ".")
			c.compareField(inner, old.JSONFields[i], next.JSONFields[i])
		}
		c.visit(e.to, inner)
	}
}

// compareField allows more in arguments than in responses, because the server ignores the case of names and accepts unquoted values.
func (c *clientComparer) compareField(path string, old, next value.JSONField) {
	isRenamed, isRequoted := !strings.EqualFold(old.Name, next.Name), old.IsQuoted && !next.IsQuoted
	if c.isResponse {
		isRenamed, isRequoted = old.Name != next.Name, old.IsQuoted != next.IsQuoted
	}
	if isRenamed {
		c.Breaking = append(c.Breaking, fmt.Sprintf("the JSON name of %s was %q and is now %q", path, old.Name, next.Name))
	}
	if old.IsStandard != next.IsStandard {
		c.Breaking = append(c.Breaking, fmt.Sprintf(`the tag connect:"json" of %s has changed`, path))
	}
	if isRequoted {
		c.Breaking = append(c.Breaking, fmt.Sprintf(`the JSON option "string" of %s has changed`, path))
	}
	if c.isResponse && !old.IsOptional && next.IsOptional {
		c.Warnings = append(c.Warnings, path+" may now be omitted from JSON")
	}
}
