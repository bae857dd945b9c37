package commands

// Features are kinds of log entries that older programs cannot apply. Nodes report them to each other along with their
// commands, under names that no command can have.
const (
	TickFeature    = ""
	SettingFeature = " setting" // words with a setting of package wire
	TextFeature    = " text"    // the same, with a text in the setting
	BlockFeature   = " block"   // those of package block
)

// laterForm is the form of a RESP command that is marked as later.
const laterForm = "words"

// Forms returns what this node reports to the others about its commands: the shape of the arguments for a typed
// command, and "" for a RESP command. A later command has a form too, so that a node that reports nothing counts as
// not knowing it.
func (t Table) Forms() map[string]string {
	forms := map[string]string{TickFeature: "1", SettingFeature: "1", TextFeature: "1", BlockFeature: "1"}
	for name, spec := range t {
		switch {
		case spec.Declaration != nil:
			forms[name] = spec.Declaration.Shape()
		case spec.IsLater:
			forms[name] = laterForm
		default:
			forms[name] = ""
		}
	}
	return forms
}
