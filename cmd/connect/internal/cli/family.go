package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// Family makes a command that only groups subcommands, and refuses any other argument.
func Family(use, short string) *cobra.Command {
	return &cobra.Command{Use: use, Short: short, Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown command %q; see %s --help", args[0], c.CommandPath())
			}
			return c.Help()
		}}
}
