package commands

import "strings"

// Caller is who has sent a command; see server.Caller. No field has a line break, and only User may have a space.
//
// In the log it is the first line of the setting's text. Only a node can write that text, so a client cannot claim another user.
type Caller struct{ User, Name, Connection string }

// Before returns the text of a setting for a command with Spec.HasCaller, given the state of its connection.
func (c Caller) Before(state string) string {
	return c.Connection + " " + c.Name + " " + c.User + "\n" + state
}

// SplitText returns the caller of a command, if it has one, and the state of its connection.
func (w Words) SplitText() (c Caller, state string) {
	if !w.HasCaller {
		return c, w.Setting.Text
	}
	line, state, _ := strings.Cut(w.Setting.Text, "\n")
	c.Connection, line, _ = strings.Cut(line, " ")
	c.Name, c.User, _ = strings.Cut(line, " ")
	return c, state
}
