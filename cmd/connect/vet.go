package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/vet"
)

func newVet() *cobra.Command {
	return &cobra.Command{Use: "vet [PACKAGES]", Short: "Find mistakes in the source of a service",
		Long: `Read the Go packages that are named (default ./...), and those of the same module that they import. Report commands that
use a clock, a random source, a file or anything else outside their state, changes that are lost or half done, and callers that
cannot work. A comment //connect:allow REASON at the end of a line silences its finding.

Exit codes: 0 nothing found; 1 findings; 2 wrong command line, or the packages do not build.`,
		RunE: func(c *cobra.Command, patterns []string) error {
			if len(patterns) == 0 {
				patterns = []string{"./..."}
			}
			findings, err := vet.Check(c.Context(), ".", patterns...)
			if err != nil {
				return fmt.Errorf("%s", cli.Printable(err.Error()))
			}
			if len(findings) == 0 {
				return nil
			}
			if _, err := fmt.Fprintln(c.OutOrStdout(), cli.Printable(vet.Format("", findings))); err != nil {
				return err
			}
			return cli.ErrFailed
		}}
}
