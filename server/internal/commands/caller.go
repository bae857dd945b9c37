package commands

import "strings"

// Caller identifies the sender of a command; see server.Caller. No field contains a newline, and only User may contain spaces.
//
// It is stored as the first line of wire.Setting.Text. Only nodes can set that field, so clients cannot impersonate other users.
type Caller struct{ User, Name, Connection string }

// Before encodes c followed by the connection state. The result is the wire.Setting.Text of a command with Spec.HasCaller.
func (c Caller) Before(state string) string {
	return c.Connection + " " + c.Name + " " + c.User + "\n" + state
}

// ParseCaller returns the command's caller, if any, and the connection state.
func (r Request) ParseCaller() (c Caller, state string) {
	if !r.HasCaller {
		return c, r.Setting.Text
	}
	line, state, _ := strings.Cut(r.Setting.Text, "\n")
	c.Connection, line, _ = strings.Cut(line, " ")
	c.Name, c.User, _ = strings.Cut(line, " ")
	return c, state
}
