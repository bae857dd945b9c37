package smtest

import (
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// versionAt returns the version of the nth generated command. Each version of the check gets an equal share.
func (c *check) versionAt(n int) int {
	return c.span.Oldest + n*(c.span.Newest-c.span.Oldest+1)/checkCommands
}

// checkUpgrades fails if an upgrade function changes the initial state of r. It warns of an unsafe replacement of an index.
func checkUpgrades(r *replica) error {
	supported := typed.VersionsOf(r.declared)
	if m, ok := r.machine.(indexVerifier); ok {
		if err := r.pedantic("unique index", m.CheckReplacements(supported.Oldest)); err != nil {
			return err
		}
	}
	for version := 2; version <= supported.Newest; version++ {
		d := r.declaration(contract.UpgradeName(version))
		if d == nil { // replaced by Oldest
			continue
		}
		before, err := r.write()
		if err != nil {
			return err
		}
		meta := statemachine.Meta{Index: uint64(version), Time: startTime, Version: version, Group: testGroup}
		if _, err := r.execute(statemachine.Request{Command: contract.Upgrade(version)}, meta); err != nil {
			return fmt.Errorf("the %s%s failed on the initial state: %w", d.Name, r.place(d.Func), err)
		}
		change, err := r.findChange(before)
		if err != nil {
			return err
		}
		if after, _ := r.write(); change != "" && !isSameState(before, after) { // findChange has reported any error
			return fmt.Errorf("the %s%s changes the initial state: %s.\nAfter Oldest(%d), new groups skip this function, so it must "+
				"only convert existing data. Set initial values in the state's constructor",
				d.Name, r.place(d.Func), change, version)
		}
	}
	return nil
}
