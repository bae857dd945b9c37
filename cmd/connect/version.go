package main

import (
	"encoding/json"
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

func newVersion() *cobra.Command {
	var asJSON bool
	command := &cobra.Command{Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if asJSON {
				return json.NewEncoder(c.OutOrStdout()).Encode(map[string]any{"version": buildVersion(),
					"go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH, "formats": formats()})
			}
			_, err := fmt.Fprintf(c.OutOrStdout(), "connect %s %s %s/%s\n", buildVersion(),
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

// buildVersion is the version of the module that the program was built from, or its commit.
func buildVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "unknown"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			return setting.Value[:min(len(setting.Value), 12)]
		}
	}
	return "(devel)"
}
