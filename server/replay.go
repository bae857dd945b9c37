package server

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"

	"github.com/connectraft/connect/internal/operate/replay"
	"github.com/connectraft/connect/internal/operate/stored"
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/system/escape"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// replayLog applies the log of a stopped node, and prints the state or the answer to a read that user sends.
func replayLog(out, warnings io.Writer, service Service, dir string, group uint64, index, user string, words []string) error {
	to, err := strconv.ParseUint(index, 10, 64)
	if err != nil {
		return fmt.Errorf("-replay %s: want a log index, or 0 for all committed entries", index)
	}
	if dir == "" {
		return errors.New("-replay: specify the node's data directory with -data")
	}
	var read commands.Validated
	if len(words) > 0 {
		if read, err = service.readOf(words, user); err != nil {
			return err
		}
	}
	if service.err != nil || service.machines == nil {
		return cmp.Or(service.err, errors.New("server: the service has no state machine"))
	}
	machine, _, err := service.machines(group, false)
	if err != nil {
		return err
	}
	if types := service.storedTypes(); types != nil {
		record, _ := stored.Read(dir) // without it, a field that the program lacks makes the replay fail
		machine = &hookedMachine{Machine: machine, dropped: record.DroppedBy(types)}
	}
	scratch := ""
	if onDisk := apply.DurableOf(machine); onDisk != nil {
		if scratch, err = os.MkdirTemp("", "connect-replay"); err != nil {
			return err
		}
		defer func() { _ = errors.Join(onDisk.Close(), os.RemoveAll(scratch)) }() // it is a copy
	}
	state, err := replay.Run(replay.Options{Dir: dir, Group: group, To: to, Machine: machine, Scratch: scratch,
		Versions: typed.VersionsOf(service.internal)})
	if err != nil {
		return err
	}
	if state.Damage != nil && to == 0 {
		_, _ = fmt.Fprintf(warnings, "this is the state at index %d; later entries may be lost: %v\n", state.Index, state.Damage)
	}
	if len(words) > 0 {
		return answerRead(out, machine, &read)
	}
	_, err = fmt.Fprintf(out, "group %d, index %d, term %d, time %s\n", group, state.Index, state.Term,
		state.Time.Format(time.RFC3339Nano))
	if state.Index > state.Committed {
		_, _ = fmt.Fprintf(out, "the stored commit index is %d; later entries may still be overwritten\n", state.Committed)
	}
	_, _ = fmt.Fprintf(out, "state of %d bytes, sha256 %x\n", state.Bytes, state.Hash)
	if h, ok := machine.(statemachine.Hasher); ok && h.Hash() != 0 {
		_, _ = fmt.Fprintf(out, "state machine hash %016x\n", h.Hash())
	}
	return err
}

// readOf checks the read that words on the command line call.
func (s Service) readOf(words []string, user string) (commands.Validated, error) {
	a, err := s.commands.ValidateRESP(NewCommand(words[0], words[1:]...).words.Append(nil), s.databases, user)
	if err == nil && a.Spec.Kind != commands.Read {
		err = fmt.Errorf("%s is a write: want a read", words[0])
	}
	return a, err
}

// answerRead prints the answer to a read: as JSON if the command is typed, else in RESP. RESP has no escapes, so
// a pipe or a file gets it unchanged.
func answerRead(out io.Writer, machine statemachine.Machine, read *commands.Validated) error {
	answer, err := machine.Query(read.Command)
	if err != nil {
		return err
	}
	if d := read.Spec.Declaration; d != nil {
		tree, failure, err := d.Tree(answer)
		if err != nil {
			return err
		}
		if failure != nil {
			return fmt.Errorf("%s %s", failure.Code, failure.Text)
		}
		answer = append(value.AppendJSON(nil, tree), '\n')
	} else if !isTerminal(escape.Raw(out)) {
		out = escape.Raw(out)
	}
	_, err = out.Write(answer)
	return err
}

// isTerminal takes any character device for a terminal, which saves every service a dependency.
func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
