package statemachine

import (
	"errors"
	"fmt"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/input"
)

// Requires restricts the command to clients that have the given built-in or custom role, or the role "admin". A write still
// needs write access. Effects and in-process calls are not checked, and neither are clients if authentication is disabled.
// Requires returns c.
func (c *Command[S, A, R]) Requires(role string) *Command[S, A, R] {
	declareRole(c.untyped.declaration, role)
	return c
}

func declareRole(d *typed.Declaration, role string) {
	if !input.IsRole(role) || d.Role != "" {
		d.Err = errors.Join(d.Err, fmt.Errorf("command %s: Requires(%q): want a single role with %s", d.Name, role, input.WantRole))
	}
	d.Role = role
}

// Internal restricts the command to effects and in-process calls. All clients are rejected, even if authentication is disabled.
// Internal returns c.
func (c *Command[S, A, R]) Internal() *Command[S, A, R] {
	c.untyped.declaration.IsInProcess = true
	return c
}
