// Package caller implements load.Conn for the Go client and for Redis connections.
package caller

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/protocol/resp"
)

// Command is a command template. The placeholders {key} and {value} in its arguments are replaced for each request.
type Command struct{ args [][]byte }

var keyPlaceholder, valuePlaceholder = []byte("{key}"), []byte("{value}")

// ParseCommand parses a command line. Arguments that contain spaces must be quoted.
func ParseCommand(text string) (Command, error) {
	args, err := resp.SplitLine([]byte(text))
	if err != nil {
		return Command{}, fmt.Errorf("%q: %w", text, err)
	}
	if len(args) == 0 {
		return Command{}, errors.New("empty command")
	}
	return Command{args}, nil
}

// Commands holds the templates for a workload's writes and reads.
type Commands struct {
	Write, Read Command
	Prefix      string // key prefix
}

// fill expands the template for r.
func (c *Commands) fill(r load.Request) [][]byte {
	command := c.Write
	if r.IsRead {
		command = c.Read
	}
	key := strconv.AppendInt([]byte(c.Prefix), int64(r.Key), 10)
	filled := make([][]byte, len(command.args))
	for i, arg := range command.args {
		if bytes.Equal(arg, valuePlaceholder) {
			arg = r.Value
		} else if bytes.IndexByte(arg, '{') >= 0 {
			arg = bytes.ReplaceAll(arg, keyPlaceholder, key)
			arg = bytes.ReplaceAll(arg, valuePlaceholder, r.Value)
		}
		filled[i] = arg
	}
	return filled
}
