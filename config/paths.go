package config

import "github.com/connectraft/connect/internal/system/input"

// checkPaths refuses paths that a tool has spoiled, such as a data directory in quotes: the node would create it in the working
// directory, and lose it with its container. It does not correct them, because a node may have its data there already.
func (l *loader) checkPaths() {
	c := l.config
	t := c.TLS.ForNode(c.Node.ID)
	for _, p := range []struct{ key, path string }{{"node.data", c.Node.Data}, {"access.users", c.Access.Users},
		{"tls.cert", t.Cert}, {"tls.key", t.Key}, {"tls.ca", t.CA}} {
		if flaw := input.PathFlaw(p.path); flaw != "" && l.good[p.key] {
			l.report(p.key, "the path "+flaw, "a literal path; if this name is intended, create the path first")
		}
	}
}

// flawOf returns the reason for refusing a value, if a tool seems to have spoiled it.
func flawOf(key value, v any) string {
	text, _ := v.(string)
	flaw := input.Flaw(text)
	if key.example != "" {
		flaw = input.AddressFlaw(text)
	}
	if flaw == "" {
		return ""
	}
	return "the value " + flaw
}
