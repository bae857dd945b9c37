package script

import (
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Flags is the set of flags that a script or function declares. The bit values are part of the snapshot format.
type Flags uint8

// The flags that affect execution. The remaining bits correspond to the other flagNames.
const (
	NoWrites Flags = 1 << 0
	Declared Flags = 1 << 7 // set for functions, and for scripts with a "#!lua" shebang
)

var flagNames = []string{"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// Names returns the flags that are set.
func (f Flags) Names() (names []string) {
	for i, name := range flagNames {
		if f>>i&1 != 0 {
			names = append(names, name)
		}
	}
	return names
}

func (f *Flags) add(name string) bool {
	i := slices.Index(flagNames, name)
	if i >= 0 {
		*f |= 1 << i
	}
	return i >= 0
}

// headerBytesMax limits the shebang line, which is parsed on every call without being metered.
const headerBytesMax = 4 << 10

// splitHeader splits the shebang line into arguments. rest includes the newline, to preserve line numbers. ok is false if there is
// no newline before a NUL byte or within headerBytesMax. argv is nil if the quoting is invalid.
func splitHeader(source string) (argv []string, rest string, ok bool) {
	line, _, ok := strings.Cut(source[:min(len(source), headerBytesMax)], "\n")
	if !ok || cutAtNUL(line) != line {
		return nil, "", false
	}
	for rest = source[len(line):]; line != ""; line = strings.TrimLeft(line, whitespace) {
		end := strings.IndexAny(line, " \t\r\"'")
		if end < 0 {
			return append(argv, line), rest, true
		}
		arg, quoted := line[:end], ""
		if line = line[end:]; line[0] == '"' || line[0] == '\'' {
			if quoted, line, ok = cutQuoted(line); !ok {
				return nil, rest, true
			}
		}
		argv = append(argv, arg+quoted)
	}
	return argv, rest, true
}

const whitespace = " \t\r\v\f"

// cutQuoted parses the quoted string at the start of line, with the escapes of Redis's inline commands.
func cutQuoted(line string) (text, rest string, ok bool) {
	var b []byte
	for i, quote := 1, line[0]; i < len(line); i++ {
		c := line[i]
		if c == quote {
			rest = line[i+1:]
			return string(b), rest, rest == "" || strings.Contains(whitespace, rest[:1])
		}
		if c == '\\' && i+1 < len(line) && (quote == '"' || line[i+1] == quote) {
			i++
			if code, _ := hex.DecodeString(line[i+1 : min(i+3, len(line))]); line[i] == 'x' && len(code) == 1 {
				c, i = code[0], i+2
			} else if control := strings.IndexByte("abnrt", line[i]); control >= 0 {
				c = "\a\b\n\r\t"[control]
			} else {
				c = line[i]
			}
		}
		b = append(b, c)
	}
	return "", "", false
}

// scriptHeader parses a script's optional shebang and returns its flags and Lua code.
func scriptHeader(source string) (flags Flags, text string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return flags, source, nil
	}
	argv, text, ok := splitHeader(source)
	if !ok {
		return flags, "", errors.New("ERR Invalid script shebang")
	}
	if argv == nil {
		return flags, "", errors.New("ERR Invalid engine in script shebang")
	}
	if argv[0] != "#!lua" {
		return flags, "", fmt.Errorf("ERR Unexpected engine in script shebang: %s", argv[0])
	}
	flags = Declared
	for _, arg := range argv[1:] {
		names, ok := strings.CutPrefix(arg, "flags=")
		if !ok {
			return flags, "", fmt.Errorf("ERR Unknown lua shebang option: %s", arg)
		}
		for name := range strings.SplitSeq(names, ",") {
			if names != "" && !flags.add(name) {
				return flags, "", fmt.Errorf("ERR Unexpected flag in script shebang: %s", name)
			}
		}
	}
	return flags, text, nil
}

// libraryHeader parses a library's shebang and returns its name and Lua code.
func libraryHeader(source string) (name, text string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return "", "", errors.New("ERR Missing library metadata")
	}
	argv, text, _ := splitHeader(source)
	if argv == nil {
		return "", "", errors.New("ERR Invalid library metadata")
	}
	const option = "name="
	isNamed := false
	for _, arg := range argv[1:] {
		if !strings.EqualFold(arg[:min(len(arg), len(option))], option) {
			return "", "", fmt.Errorf("ERR Invalid metadata value given: %s", arg)
		}
		if isNamed {
			return "", "", errors.New("ERR Invalid metadata value, name argument was given multiple times")
		}
		name, isNamed = arg[len(option):], true
	}
	switch {
	case !isNamed:
		return "", "", errors.New("ERR Library name was not given")
	case !isName(name):
		return "", "", errors.New("ERR " + badName)
	case !strings.EqualFold(argv[0], "#!lua"):
		return "", "", fmt.Errorf("ERR Engine '%s' not found", argv[0][2:])
	}
	return name, text, nil
}

const badName = "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"

func isName(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") == ""
}
