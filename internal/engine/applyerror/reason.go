// Package applyerror describes why the code of a service has stopped its group. The state machine knows the command, and the apply
// stage knows the index and makes the [Reason].
//
// Everyone who may see a node's status reads a Reason, so it never contains the arguments of a command.
package applyerror

import (
	"errors"
	"fmt"
	"strings"
)

// The causes of a stop.
const (
	Panic   = "panic"
	Fatal   = "fatal error"       // made by statemachine.Fatal
	Changed = "undeclared change" // a replayed write contradicts its recorded outcome
)

// Reason is a panic, a fatal error or an undeclared change of a state machine.
type Reason struct {
	Cause    string // Panic, Fatal or Changed
	Command  string // its name; "" outside of a command, or if the machine's commands have no names
	Function string // that the node has called, such as the state's Wake; only without Command
	Index    uint64 // of the log entry or the snapshot; 0 = it concerns neither
	Place    string // file and line in the code of the service; "" = that code is not on the stack
	Message  string // the value of the panic or the text of the error, on one line
}

// OfPanic describes a recovered value. It must be called by the deferred function, while the panic is still on the stack.
// command is "" if it is not known.
func OfPanic(v any, command string, index uint64) *Reason {
	r := &Reason{Cause: Panic, Command: command, Index: index, Message: line(fmt.Sprint(v))}
	r.Place, r.Function = origin()
	if command != "" {
		r.Function = ""
	}
	return r
}

// OfError returns a Reason if err comes from MarkFatal, and otherwise err.
func OfError(err error, index uint64) error {
	m, ok := errors.AsType[*marked](err)
	if !ok {
		return err
	}
	return &Reason{Cause: Fatal, Command: m.command, Index: index, Place: m.place, Message: line(m.Error())}
}

func (r *Reason) Error() string { return r.Where() + ": " + r.Message }

// Where is Error without the message, in which the service may have quoted its data.
func (r *Reason) Where() string {
	var parts []string
	if r.Command != "" {
		parts = append(parts, fmt.Sprintf("command %q", r.Command))
	} else if r.Function != "" {
		parts = append(parts, r.Function)
	}
	if r.Index != 0 {
		parts = append(parts, fmt.Sprintf("index %d", r.Index))
	}
	if r.Place != "" {
		parts = append(parts, r.Place)
	}
	text := r.Cause + " in the state machine"
	if len(parts) > 0 {
		text += ": " + strings.Join(parts, ", ")
	}
	return text
}

// messageBytes bounds a message, which every refused call and every status repeats.
const messageBytes = 1 << 10

// line shortens a text, and makes it safe to print on one line of a terminal.
func line(text string) string {
	if len(text) > messageBytes {
		text = strings.ToValidUTF8(text[:messageBytes], "") + "…"
	}
	return printable(text)
}
