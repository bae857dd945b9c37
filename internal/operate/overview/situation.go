package overview

// Situation names something that is wrong with a cluster. Scripts and runbooks use the names, so they never change.
//
// Each situation is declared in the file that has its words. It needs a line in docs/incidents.md, and a row in
// internal/test/situations that brings it about and follows the advice.
type Situation string

// Advice tells an operator what to do about a situation.
type Advice struct {
	Situation Situation `json:"situation"`
	Member    uint64    `json:"member,omitempty"` // 0 = it is about the cluster
	Text      string    `json:"text"`
	// Command is what to run after doing what Text says, "" for none. It is a line for a shell, which [Reach.Complete]
	// finishes. Words in capitals stand for what no member can know.
	Command string `json:"command,omitempty"`
	waits   bool   // nothing needs to be done but to wait
}

// Lines returns the advice as people read it: the words in one line, and the command indented below them.
func (a *Advice) Lines(indent string) string {
	text := indent + "[" + string(a.Situation) + "] " + Line(a.Text)
	if a.Command != "" {
		text += "\n" + indent + "  " + Line(a.Command)
	}
	return text
}
