// Package caller has the clients with which package load calls a service: the Go client, and Redis connections.
package caller

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/protocol/resp"
)

// Command is a command of a service. In its words, {key} stands for a key and {value} for a value of the load.
type Command struct{ words [][]byte }

var keyMark, valueMark = []byte("{key}"), []byte("{value}")

// ParseCommand reads a command as a user types it, with quotes around words that contain spaces.
func ParseCommand(text string) (Command, error) {
	words, err := resp.SplitLine([]byte(text))
	if err != nil {
		return Command{}, fmt.Errorf("%q: %w", text, err)
	}
	if len(words) == 0 {
		return Command{}, errors.New("empty command")
	}
	return Command{words}, nil
}

// Commands are those that a load gives to a service.
type Commands struct {
	Write, Read Command
	Prefix      string // every key begins with it
}

// SetAndGet are the commands of example/kv, and of Redis.
func SetAndGet() *Commands {
	return &Commands{
		Write: Command{[][]byte{[]byte("set"), keyMark, valueMark}},
		Read:  Command{[][]byte{[]byte("get"), keyMark}},
	}
}

// fill returns the words of the command for a request, with its key and value filled in.
func (c *Commands) fill(r load.Request) [][]byte {
	command := c.Write
	if r.IsRead {
		command = c.Read
	}
	key := strconv.AppendInt([]byte(c.Prefix), int64(r.Key), 10)
	filled := make([][]byte, len(command.words))
	for i, word := range command.words {
		if bytes.IndexByte(word, '{') >= 0 {
			word = bytes.ReplaceAll(word, keyMark, key)
			word = bytes.ReplaceAll(word, valueMark, r.Value)
		}
		filled[i] = word
	}
	return filled
}
