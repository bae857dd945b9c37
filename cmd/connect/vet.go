package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/check/vet"
)

func newVet() *cobra.Command {
	var isStrict bool
	command := &cobra.Command{Use: "vet [PACKAGES]", Short: "Report common mistakes in a service's source code",
		Long: `Analyze the given Go packages (default ./...) and their imports within the same module. Report commands that use
a clock, a random source, a file or anything else outside their state, state changes that are lost or partially applied, and
incorrect client calls. To suppress a finding, add the comment //connect:allow REASON at the end of the line.

Advice is printed as a warning. Set CONNECT_ADVICE=fail to treat it as an error. A possible dependence on the
order of a Go map is always a warning.

Exit codes: 0 no findings, or only warnings; 1 errors reported; 2 usage error, or the packages do not build.`,
		RunE: func(c *cobra.Command, patterns []string) error {
			if len(patterns) == 0 {
				patterns = []string{"./..."}
			}
			check := vet.Check
			if isStrict {
				check = vet.CheckStrict
			}
			findings, err := check(c.Context(), ".", patterns...)
			if err != nil {
				return fmt.Errorf("%s", cli.Printable(err.Error()))
			}
			if len(findings) == 0 {
				return nil
			}
			if _, err := fmt.Fprintln(c.OutOrStdout(), cli.Printable(vet.Format("", findings))); err != nil {
				return err
			}
			for _, f := range findings {
				if !f.IsWarning() {
					return cli.ErrFailed
				}
			}
			return nil
		}}
	command.Flags().BoolVar(&isStrict, "strict", false, "also report exported errors that remote callers cannot match")
	return command
}
