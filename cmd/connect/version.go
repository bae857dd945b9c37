package main

import (
	"encoding/json"
	"fmt"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/executable"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

func newVersion() *cobra.Command {
	var asJSON bool
	command := &cobra.Command{Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(map[string]any{"version": executable.Version(),
					"go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH, "formats": formats()})
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "connect %s %s %s/%s\n", executable.Version(),
				runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		}}
	command.Flags().BoolVar(&asJSON, "json", false, "print the result as one JSON object")
	return command
}

// formats returns the version of each format that a node built from this module writes. It reads every older one.
func formats() map[string]int {
	return map[string]int{"log": wal.FormatVersion, "peers": transport.ProtocolVersion, "clients": wire.Version}
}
