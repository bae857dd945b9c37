package main

import (
	_ "embed"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// released lists the commands and flags of the latest release, one per line. Flags include their
// shorthand and type.
//
//go:embed testdata/released.txt
var released string

// Scripts for the latest release must keep working: no command or flag is removed or changes its type.
func TestReleasedCommandsAndFlagsRemain(t *testing.T) {
	have := map[string]bool{}
	var list func(*cobra.Command)
	list = func(c *cobra.Command) {
		have[c.CommandPath()] = true
		addFlag := func(f *pflag.Flag) {
			short := ""
			if f.Shorthand != "" {
				short = " -" + f.Shorthand
			}
			have[fmt.Sprintf("%s --%s%s %s", c.CommandPath(), f.Name, short, f.Value.Type())] = true
		}
		c.Flags().VisitAll(addFlag)
		c.InheritedFlags().VisitAll(addFlag)
		for _, sub := range c.Commands() {
			list(sub)
		}
	}
	list(newRoot())
	for line := range strings.Lines(released) {
		if line = strings.TrimSpace(line); !have[line] {
			t.Errorf("released command or flag %q is missing", line)
		}
	}
}
