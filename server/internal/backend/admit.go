package backend

import (
	"context"
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/server/internal/commands"
)

// Admit judges a command that came encoded. What passes can be applied by every node, so one client cannot stop the
// service with one bad request. Words that are meant for a typed command become one.
func (b *Backend) Admit(payload []byte, kind commands.Kind) (a commands.Admitted, err error) {
	if typed.Is(payload) {
		if a, err = b.checkTyped(payload); err != nil {
			err = b.orUpgrading(payload, err)
		}
	} else {
		a, err = b.Commands.CheckWords(payload, b.Databases)
	}
	if err == nil && a.Spec.Kind != kind {
		err = fmt.Errorf("ERR '%s' is sent as the wrong kind of request", a.Spec.Name)
	}
	if err == nil {
		err = b.CheckKnown(a.Spec, a.Command)
	}
	return a, err
}

func (b *Backend) checkTyped(payload []byte) (a commands.Admitted, err error) {
	name, args, err := typed.Split(payload)
	if err != nil {
		return a, fmt.Errorf("ERR %w", err)
	}
	spec := b.Commands[string(name)]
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

// CheckFeature refuses what the programs of all members have to know, and one does not.
func (b *Backend) CheckFeature(feature, what string) error {
	for _, p := range b.Node.KnownElsewhere(context.Background(), feature) {
		return fmt.Errorf("UPGRADING the program of node %d does not know %s yet; not applied, start the new one there first",
			p.Member, what)
	}
	return nil
}

// CheckKnown refuses a write that the program of some member could not apply: it would stop the service there.
func (b *Backend) CheckKnown(spec *commands.Spec, command []byte) error {
	hasSetting, hasText := wire.HasSetting(command)
	if hasSetting {
		if err := b.CheckFeature(commands.SettingFeature, "databases and version 3 of the protocol"); err != nil {
			return err
		}
	}
	if hasText {
		if err := b.CheckFeature(commands.TextFeature, "the state of connections"); err != nil {
			return err
		}
	}
	if spec.Kind == commands.Read {
		return nil
	}
	return b.CheckKnownInLog(spec, command)
}

// CheckKnownInLog refuses a command that the program of some member does not know. That concerns a read too if it goes
// into the log, as a part of a block: then the leader answers it.
func (b *Backend) CheckKnownInLog(spec *commands.Spec, command []byte) error {
	ctx := context.Background()
	if spec.Declaration == nil { // even a node that tells nothing knows words
		ctx = b.noWait
	}
	for _, p := range b.Node.KnownElsewhere(ctx, spec.Name) {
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
func (b *Backend) orUpgrading(command []byte, err error) error {
	name, args, malformed := typed.Split(command)
	spec := b.Commands[string(name)]
	if malformed != nil || spec != nil && (spec.Declaration == nil ||
		value.FitsShape(args, spec.Declaration.Shape()) == nil) {
		return err
	}
	for _, p := range b.Node.KnownElsewhere(b.noWait, string(name)) {
		if p.IsKnown && value.FitsShape(args, p.Form) == nil {
			return fmt.Errorf("UPGRADING the program of node %d does not know '%s' in this form yet, that of node %d does; "+
				"not applied, start the new one there first", b.Config.Node.ID, name, p.Member)
		}
	}
	return err
}

// IsKnownNow reports whether the programs of all members are known to have a feature. It does not wait for members that
// have not reported yet.
func (b *Backend) IsKnownNow(feature string) bool {
	return len(b.Node.KnownElsewhere(b.noWait, feature)) == 0
}
