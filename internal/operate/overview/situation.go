package overview

// Situation identifies a kind of cluster problem. Scripts and runbooks depend on the values, so they never change.
//
// Each situation is declared next to its advice. The advice states the next step, or names the runbook in docs/incidents.md.
// A test case in internal/test/situations must reproduce the situation and follow the advice.
type Situation string

// Advice is the recommended action for a situation.
//
// Advice that can destroy data first states the condition that Connect cannot check, then the harmless step, and keeps a copy
// before it empties anything. A majority does not prove which side is right. Log messages and commands follow the same rule.
type Advice struct {
	Situation Situation `json:"situation"`
	Member    uint64    `json:"member,omitempty"` // 0 for cluster-wide advice
	Text      string    `json:"text"`
	// Command is an optional shell command to run after the steps in Text. [ConnectionFlags.Complete] adds its connection flags.
	// Uppercase arguments are placeholders for the operator to fill in.
	Command  string `json:"command,omitempty"`
	waitOnly bool   // the problem resolves without intervention
}

// Lines formats the advice for display: the text on one line, and the command indented below it.
func (a *Advice) Lines(indent string) string {
	text := indent + "[" + string(a.Situation) + "] " + Line(a.Text)
	if a.Command != "" {
		text += "\n" + indent + "  " + Line(a.Command)
	}
	return text
}
