package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// admitted is a command that may enter the log, or a read that may reach the state machine.
type admitted struct {
	command []byte // in the form of the log
	spec    *CommandSpec
	asWords bool // it came as words, so its sender wants the answer in RESP
}

// answer returns the answer in the form that the sender of the command wants.
func (a *admitted) answer(b []byte) []byte {
	if a.asWords && a.spec.declaration != nil {
		return appendTypedAnswer(nil, resp.V2, a.spec.declaration, b)
	}
	return b
}

// admit judges a command that came encoded. What passes can be applied by every node, so one client cannot stop the
// service with one bad request. Words that are meant for a typed command become one.
func (s *Server) admit(payload []byte, kind commandKind) (a admitted, err error) {
	if typed.Is(payload) {
		if a, err = s.service.checkTyped(payload); err != nil {
			err = s.orUpgrading(payload, err)
		}
	} else {
		a, err = s.service.checkWords(payload)
	}
	if err == nil && a.spec.kind != kind {
		err = fmt.Errorf("ERR '%s' is sent as the wrong kind of request", a.spec.name)
	}
	if err == nil {
		err = s.knownToAll(a.spec, a.command)
	}
	return a, err
}

func (s Service) checkWords(payload []byte) (admitted, error) {
	parsed, spec, err := s.commands.parse(payload)
	if err != nil {
		return admitted{payload, spec, true}, err
	}
	if called := spec.called(1 + parsed.Len()); called != spec {
		parsed.name = called.name
		payload, spec = appendCommand(nil, parsed), called
	}
	if parsed.setting.Database >= uint64(max(s.databases, 1)) {
		return admitted{payload, spec, true}, errors.New(noDatabase)
	}
	switch {
	case spec.change != nil:
		err = fmt.Errorf("ERR '%s' is for connections of the Redis protocol", spec.name)
	case parsed.setting.Text != "": // only a command declared with Connection sets it, after the service has agreed
		err = errors.New("ERR the state of a connection is for connections of the Redis protocol")
	case spec.check != nil:
		err = spec.refusal(parsed)
	}
	if err != nil || spec.declaration == nil {
		return admitted{payload, spec, true}, err
	}
	command, err := spec.declaration.EncodeWords(parsed.args)
	if err != nil {
		err = errors.New(refusal(err))
	}
	return admitted{command, spec, true}, err
}

func (s Service) checkTyped(payload []byte) (a admitted, err error) {
	name, args, err := typed.Split(payload)
	if err != nil {
		return a, fmt.Errorf("ERR %w", err)
	}
	spec := s.commands[string(name)]
	switch {
	case spec == nil:
		return a, errors.New(unknownCommand(name, nil))
	case spec.declaration == nil:
		return a, fmt.Errorf("ERR '%s' takes words here and no typed arguments", spec.name)
	}
	if err := spec.declaration.Check(args); err != nil {
		return a, errors.New(refusal(err))
	}
	return admitted{command: payload, spec: spec}, nil
}

// admitRequest is admit for a request of this process. One that a declaration of the service has made was checked by
// it.
func (s *Server) admitRequest(r statemachine.Request) (a admitted, err error) {
	if d := r.Declaration(); d != nil {
		if spec := s.service.commands[d.Name]; spec != nil && spec.declaration == d {
			return admitted{command: r.Command, spec: spec}, refuse(s.knownToAll(spec, r.Command))
		}
	}
	a, err = s.admit(r.Command, kindOf(r))
	return a, refuse(err)
}

func kindOf(r statemachine.Request) commandKind {
	if r.IsRead {
		return kindRead
	}
	return kindWrite
}

// refusedError is why a command of this process did not get to the node. An error of the service, such as one that
// Validate returned, is found in it by errors.Is.
type refusedError struct{ why *statemachine.Error }

// refuse makes an error for this process out of one in the form of RESP.
func refuse(err error) error {
	if err == nil {
		return nil
	}
	return &refusedError{statemachine.ParseError(err.Error())}
}

func (e *refusedError) Error() string { return e.why.Error() }
func (e *refusedError) Unwrap() error { return e.why }

// Advice is for node.AdviceOf.
func (e *refusedError) Advice() node.Advice {
	a := node.Advice{Outcome: node.NotApplied, RetrySafe: true}
	switch e.why.Code() {
	case "UPGRADING":
		a.Ask = node.AskAnyone
	case "NOGROUP":
		a.Ask = node.AskAnother
	}
	return a
}

// refusal returns what the service has against the arguments of a command, in the form of RESP.
func (s *CommandSpec) refusal(c Command) (err error) {
	defer func() {
		if v := recover(); v != nil { // one client's arguments must not end the process of a node
			err = fmt.Errorf("ERR the service panicked when it looked at the arguments of '%s': %v", s.name, v)
		}
	}()
	if err := (*s.check)(c); err != nil {
		return errors.New(errorText(err))
	}
	return nil
}

// knows refuses what the programs of all members have to know, and one does not.
func (s *Server) knows(feature, what string) error {
	for _, p := range s.node.KnownElsewhere(context.Background(), feature) {
		return fmt.Errorf("UPGRADING the program of node %d does not know %s yet; not applied, start the new one there first",
			p.Member, what)
	}
	return nil
}

// knownToAll refuses a write that the program of some member could not apply: it would stop the service there.
func (s *Server) knownToAll(spec *CommandSpec, command []byte) error {
	hasSetting, hasText := wire.HasSetting(command)
	if hasSetting {
		if err := s.knows(settingFeature, "databases and version 3 of the protocol"); err != nil {
			return err
		}
	}
	if hasText {
		if err := s.knows(textFeature, "the state of connections"); err != nil {
			return err
		}
	}
	if spec.kind == kindRead {
		return nil
	}
	return s.carriedOutByAll(spec, command)
}

// carriedOutByAll refuses a command that the program of some member does not know. That concerns a read too if it goes
// into the log, as a part of a block: then the leader answers it.
func (s *Server) carriedOutByAll(spec *CommandSpec, command []byte) error {
	ctx := context.Background()
	if spec.declaration == nil { // even a node that tells nothing knows words
		ctx = s.noWait
	}
	for _, p := range s.node.KnownElsewhere(ctx, spec.name) {
		why := "does not know '" + spec.name + "'"
		if p.IsKnown && spec.declaration != nil {
			_, args, err := typed.Split(command)
			if err != nil || value.FitsShape(args, p.Form) == nil {
				continue
			}
			why = "does not know all arguments of '" + spec.name + "'"
		}
		return fmt.Errorf("UPGRADING the program of node %d %s yet; not applied, start the new one there first", p.Member,
			why)
	}
	return nil
}

// orUpgrading replaces the error of a typed command that this node does not know, or not with these arguments, if the
// program of another member does: a client that is newer than this node may try again when it was upgraded.
func (s *Server) orUpgrading(command []byte, err error) error {
	name, args, malformed := typed.Split(command)
	spec := s.service.commands[string(name)]
	if malformed != nil || spec != nil && (spec.declaration == nil ||
		value.FitsShape(args, spec.declaration.Shape()) == nil) {
		return err
	}
	for _, p := range s.node.KnownElsewhere(s.noWait, string(name)) {
		if p.IsKnown && value.FitsShape(args, p.Form) == nil {
			return fmt.Errorf("UPGRADING the program of node %d does not know '%s' in this form yet, that of node %d does; "+
				"not applied, start the new one there first", s.config.Node.ID, name, p.Member)
		}
	}
	return err
}

// What the nodes tell each other about the kinds of commands that their programs know. No command has such a name.
const (
	tickCommand    = ""
	settingFeature = " setting" // words with a setting of package wire
	textFeature    = " text"    // the same, with a text in the setting
	blockFeature   = " block"   // those of package block
)

// laterForm stands for the words of a command that is marked as later.
const laterForm = "words"

// forms is what the other nodes are told about the commands of the service: the shape of the arguments of each that is
// typed, and nothing more of one that gets words. A later one has a form, since nodes that tell nothing do not know it.
func (t commandTable) forms() map[string]string {
	forms := map[string]string{tickCommand: "1", settingFeature: "1", textFeature: "1", blockFeature: "1"}
	for name, spec := range t {
		switch {
		case spec.declaration != nil:
			forms[name] = spec.declaration.Shape()
		case spec.isLater:
			forms[name] = laterForm
		default:
			forms[name] = ""
		}
	}
	return forms
}
