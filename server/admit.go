package server

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/statemachine"
)

// admit judges a command that came encoded. What passes can be applied by every node, so one client cannot stop the
// service with one bad request. Words that are meant for a typed command become one.
func (s *Server) admit(payload []byte, kind commands.Kind) (a commands.Admitted, err error) {
	if typed.Is(payload) {
		if a, err = s.service.checkTyped(payload); err != nil {
			err = s.orUpgrading(payload, err)
		}
	} else {
		a, err = s.service.commands.CheckWords(payload, s.service.databases)
	}
	if err == nil && a.Spec.Kind != kind {
		err = fmt.Errorf("ERR '%s' is sent as the wrong kind of request", a.Spec.Name)
	}
	if err == nil {
		err = s.knownToAll(a.Spec, a.Command)
	}
	return a, err
}

func (s Service) checkTyped(payload []byte) (a commands.Admitted, err error) {
	name, args, err := typed.Split(payload)
	if err != nil {
		return a, fmt.Errorf("ERR %w", err)
	}
	spec := s.commands[string(name)]
	switch {
	case spec == nil:
		return a, errors.New(commands.Unknown(name, nil))
	case spec.Declaration == nil:
		return a, fmt.Errorf("ERR '%s' takes words here and no typed arguments", spec.Name)
	}
	if err := spec.Declaration.Check(args); err != nil {
		return a, errors.New(commands.RefusalText(err))
	}
	return commands.Admitted{Command: payload, Spec: spec}, nil
}

// admitRequest is admit for a request of this process. One that a declaration of the service has made was checked by
// it.
func (s *Server) admitRequest(r statemachine.Request) (a commands.Admitted, err error) {
	if d := r.Declaration(); d != nil {
		if spec := s.service.commands[d.Name]; spec != nil && spec.Declaration == d {
			return commands.Admitted{Command: r.Command, Spec: spec}, refuse(s.knownToAll(spec, r.Command))
		}
	}
	a, err = s.admit(r.Command, kindOf(r))
	return a, refuse(err)
}

func kindOf(r statemachine.Request) commands.Kind {
	if r.IsRead {
		return commands.Read
	}
	return commands.Write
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

// knows refuses what the programs of all members have to know, and one does not.
func (s *Server) knows(feature, what string) error {
	for _, p := range s.node.KnownElsewhere(context.Background(), feature) {
		return fmt.Errorf("UPGRADING the program of node %d does not know %s yet; not applied, start the new one there first",
			p.Member, what)
	}
	return nil
}

// knownToAll refuses a write that the program of some member could not apply: it would stop the service there.
func (s *Server) knownToAll(spec *commands.Spec, command []byte) error {
	hasSetting, hasText := wire.HasSetting(command)
	if hasSetting {
		if err := s.knows(commands.SettingFeature, "databases and version 3 of the protocol"); err != nil {
			return err
		}
	}
	if hasText {
		if err := s.knows(commands.TextFeature, "the state of connections"); err != nil {
			return err
		}
	}
	if spec.Kind == commands.Read {
		return nil
	}
	return s.carriedOutByAll(spec, command)
}

// carriedOutByAll refuses a command that the program of some member does not know. That concerns a read too if it goes
// into the log, as a part of a block: then the leader answers it.
func (s *Server) carriedOutByAll(spec *commands.Spec, command []byte) error {
	ctx := context.Background()
	if spec.Declaration == nil { // even a node that tells nothing knows words
		ctx = s.noWait
	}
	for _, p := range s.node.KnownElsewhere(ctx, spec.Name) {
		why := "does not know '" + spec.Name + "'"
		if p.IsKnown && spec.Declaration != nil {
			_, args, err := typed.Split(command)
			if err != nil || value.FitsShape(args, p.Form) == nil {
				continue
			}
			why = "does not know all arguments of '" + spec.Name + "'"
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
	if malformed != nil || spec != nil && (spec.Declaration == nil ||
		value.FitsShape(args, spec.Declaration.Shape()) == nil) {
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
