package main

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/system/input"
)

// checkPathFlags refuses the paths that a command would create under a name that was not meant.
func checkPathFlags(c *cobra.Command, _ []string) error {
	for _, name := range []string{"data", "dir", "follow", "output", "token-file", "users"} {
		if f := c.Flags().Lookup(name); f != nil && f.Changed {
			if err := checkPath("--"+name, f.Value.String()); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkPath(what, path string) error {
	if flaw := input.PathFlaw(path); flaw != "" {
		return fmt.Errorf("%s %q: the path %s; want the plain path", what, path, flaw)
	}
	return nil
}

// whyMissing returns what to add to the error of a command that has not found a file.
func whyMissing(err error) string {
	e, ok := errors.AsType[*fs.PathError](err)
	if !ok || !errors.Is(e, fs.ErrNotExist) || !strings.HasSuffix(err.Error(), e.Error()) {
		return ""
	}
	return input.WhyMissing(e.Path)
}
