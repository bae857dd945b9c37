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

// Admit checks a user's encoded command. Every member can apply a command that passes, so one bad request cannot stop the
// service. Words that call a typed command are converted to it. The error is in RESP form.
func (b *Backend) Admit(payload []byte, kind commands.Kind, user string) (a commands.Admitted, err error) {
	if typed.Is(payload) {
		if a, err = b.checkTyped(payload); err != nil {
			err = b.upgradingErrorOr(payload, err)
		}
	} else {
		a, err = b.Commands.CheckWords(payload, b.Databases, user)
	}
	if err == nil && a.Spec.Kind != kind {
		err = fmt.Errorf("ERR '%s' was sent as the wrong kind of request (read or write)", a.Spec.Name)
	}
	if err == nil {
		err = b.CheckSupported(a.Spec, a.Command)
	}
	return a, err
}

// checkTyped checks the name and the arguments of a typed command.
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
		return a, fmt.Errorf("ERR '%s' is a RESP command and does not accept typed arguments", spec.Name)
	}
	if err := spec.Declaration.Check(args); err != nil {
		return a, errors.New(commands.RefusalText(err))
	}
	return commands.Admitted{Command: payload, Spec: spec}, nil
}

// CheckFeature returns an error in RESP form if the program of some member lacks a feature. what names the feature in
// the error.
func (b *Backend) CheckFeature(feature, what string) error {
	for _, p := range b.Node.CommandMismatches(context.Background(), feature) {
		return fmt.Errorf("UPGRADING node %d does not support %s yet; not applied, upgrade that node first",
			p.Member, what)
	}
	return nil
}

// CheckSupported returns an error in RESP form if the program of some member could not apply a command, which would stop
// the service there. A read is checked only for its settings.
func (b *Backend) CheckSupported(spec *commands.Spec, command []byte) error {
	hasSetting, hasText := wire.HasSetting(command)
	if hasSetting {
		if err := b.CheckFeature(commands.SettingFeature, "databases and RESP3"); err != nil {
			return err
		}
	}
	if hasText {
		if err := b.CheckFeature(commands.TextFeature, "per-connection state"); err != nil {
			return err
		}
	}
	if spec.Kind == commands.Read {
		return nil
	}
	return b.CheckSupportedInLog(spec, command)
}

// CheckSupportedInLog returns an error in RESP form if the program of some member does not know a command, or one of its
// arguments. A read needs this check when it enters the log as part of a block.
func (b *Backend) CheckSupportedInLog(spec *commands.Spec, command []byte) error {
	ctx := context.Background()
	if spec.Declaration == nil { // do not wait: even a node that reports no commands knows words
		ctx = b.noWait
	}
	for _, p := range b.Node.CommandMismatches(ctx, spec.Name) {
		why := "does not support '" + spec.Name + "'"
		if p.IsKnown && spec.Declaration != nil {
			_, args, err := typed.Split(command)
			if err != nil || value.FitsShape(args, p.Form) == nil {
				continue
			}
			why = "does not support all arguments of '" + spec.Name + "'"
		}
		return fmt.Errorf("UPGRADING node %d %s yet; not applied, upgrade that node first", p.Member,
			why)
	}
	return nil
}

// upgradingErrorOr replaces the error for a typed command that this node does not know, or not with these arguments, if the
// program of another member knows it. The client is then newer than this node, and may try again after the upgrade.
func (b *Backend) upgradingErrorOr(command []byte, err error) error {
	name, args, malformed := typed.Split(command)
	spec := b.Commands[string(name)]
	if malformed != nil || spec != nil && (spec.Declaration == nil ||
		value.FitsShape(args, spec.Declaration.Shape()) == nil) {
		return err
	}
	for _, p := range b.Node.CommandMismatches(b.noWait, string(name)) {
		if p.IsKnown && value.FitsShape(args, p.Form) == nil {
			return fmt.Errorf("UPGRADING node %d does not support '%s' with these arguments yet, but node %d does; not applied, "+
				"finish the upgrade first", b.Config.Node.ID, name, p.Member)
		}
	}
	return err
}

// IsSupported reports whether the programs of all members are known to have a feature. It does not wait for members that
// have not reported yet.
func (b *Backend) IsSupported(feature string) bool {
	return len(b.Node.CommandMismatches(b.noWait, feature)) == 0
}
