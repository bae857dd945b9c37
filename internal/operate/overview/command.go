package overview

import (
	"fmt"
	"strings"
	"unicode"
)

// waitCommand ends when all members serve. The default timeout is shorter than a member with a new disk has to wait.
const waitCommand = "connect status --wait --timeout 10m"

// replaceCommand puts the node at the address of a row in the place of its member.
func (r *Row) replaceCommand(ask string) string {
	return fmt.Sprintf("connect member replace %d=%s%s", r.ID, Word(r.Admin), ask)
}

// Word quotes a path or an address for a POSIX shell, if that is needed.
func Word(text string) string {
	isSpecial := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("/.,:_-+@%", r)
	}
	if text != "" && !strings.ContainsFunc(text, isSpecial) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Reach is how an operator reaches a cluster: the values of the command line's flags, "" for those that are not needed.
type Reach struct {
	Admin, Config, TokenFile, Certs string
	// CertsInUse is the directory of the operator's certificate, also if the cluster file has led to it.
	CertsInUse string
}

// Complete adds the flags with which a command reaches the same cluster, so that it can be pasted.
func (r Reach) Complete(command string) string {
	flags := [][2]string{{"--admin", r.Admin}, {"--config", r.Config}, {"--token-file", r.TokenFile}, {"--certs", r.Certs}}
	switch {
	case command == "":
		return ""
	case strings.HasPrefix(command, "connect cert"): // it asks no member
		flags = [][2]string{{"--config", r.Config}, {"--dir", r.Certs}}
	case strings.Contains(command, " --admin "): // it does not read the cluster file
		flags = [][2]string{{"--token-file", r.TokenFile}, {"--certs", r.CertsInUse}}
	}
	for _, f := range flags {
		if f[1] != "" {
			command += " " + f[0] + " " + Word(f[1])
		}
	}
	return command
}
