package overview

import (
	"fmt"
	"strings"
	"unicode"
)

// waitCommand blocks until all members are ready. The default timeout is too short for a member that rejoins with a new disk.
const waitCommand = "connect status --wait --timeout 10m"

// emptyGuide ends advice to empty a data directory. A rename would take a mounted WAL along, and the next boot would bring it back.
const emptyGuide = " Do not rename a directory: connect empty keeps the copy; see \"Empty a data directory\" in docs/deploy.md."

// rejoinEmpty ends a sentence that has stated the condition under which a node's data may be replaced.
const rejoinEmpty = "stop it, keep a copy of its data, and start it with an empty directory." + emptyGuide

// replaceCommand returns the command that replaces the member with the node now running at its address.
func (r *Row) replaceCommand(adminArg string) string {
	return fmt.Sprintf("connect member replace %d=%s%s", r.ID, ShellQuote(r.Admin), adminArg)
}

// ShellQuote quotes a path or an address for a POSIX shell, if that is needed.
func ShellQuote(text string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/.,:_-+@%", r)
	}
	if text != "" && !strings.ContainsFunc(text, isSpecial) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// ConnectionFlags holds the CLI flags with which the operator connects to the cluster. Unused flags are empty.
type ConnectionFlags struct {
	Admin, Config, TokenFile, Certs string
	// CertsInUse is the effective certificate directory, whether it came from a flag or from the cluster file.
	CertsInUse string
	// ReadOnly is set if the token must be omitted from commands that need the role admin.
	ReadOnly bool
}

// Complete appends the connection flags to a suggested command, so that it can be pasted into a shell.
func (c ConnectionFlags) Complete(command string) string {
	onlyReads := strings.HasPrefix(command, "connect status") || strings.HasPrefix(command, "connect recover")
	if c.ReadOnly && !onlyReads {
		c.TokenFile = ""
	}

	flags := [][2]string{{"--admin", c.Admin}, {"--config", c.Config}, {"--token-file", c.TokenFile}, {"--certs", c.Certs}}
	switch {
	case command == "":
		return ""
	case strings.HasPrefix(command, "connect cert"): // runs offline
		flags = [][2]string{{"--config", c.Config}, {"--dir", c.Certs}}
	case strings.Contains(command, " --admin "): // does not read the cluster file
		flags = [][2]string{{"--token-file", c.TokenFile}, {"--certs", c.CertsInUse}}
	}
	for _, f := range flags {
		if f[1] != "" {
			command += " " + f[0] + " " + ShellQuote(f[1])
		}
	}
	return command
}
