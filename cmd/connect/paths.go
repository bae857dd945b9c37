package main

import (
	"errors"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/s3"
	"github.com/connectraft/connect/internal/system/input"
)

// checkPathFlags rejects paths that were probably not meant literally, before a command creates them.
func checkPathFlags(c *cobra.Command, _ []string) error {
	for _, name := range []string{"data", "dir", "follow", "output", "token-file", "users"} {
		if f := c.Flags().Lookup(name); f != nil && f.Changed {
			path := f.Value.String()
			if c.Name() == "backup" && name != "token-file" {
				path = strings.TrimPrefix(path, s3.Scheme)
			}
			if err := cli.CheckPath("--"+name, path); err != nil {
				return err
			}
		}
	}
	return nil
}

// missingFileHint returns a hint to append to a file-not-found error, or "".
func missingFileHint(err error) string {
	e, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(e, fs.ErrNotExist) || !strings.HasSuffix(err.Error(), e.Error()) {
		return ""
	}
	return input.WhyMissing(e.Path)
}
