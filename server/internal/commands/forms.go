package commands

// What the nodes tell each other about the kinds of commands that their programs know. No command has such a name.
const (
	TickFeature    = ""
	SettingFeature = " setting" // words with a setting of package wire
	TextFeature    = " text"    // the same, with a text in the setting
	BlockFeature   = " block"   // those of package block
)

// laterForm stands for the words of a command that is marked as later.
const laterForm = "words"

// Forms is what the other nodes are told about the commands of the service: the shape of the arguments of each that is
// typed, and nothing more of one that gets words. A later one has a form, since nodes that tell nothing do not know it.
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
