package accidents

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
)

// conn is a client's connection to one node, for one group.
type conn struct {
	net.Conn
	r *bufio.Reader
}

// dial connects and chooses the group.
func dial(address string, group uint64, limit time.Duration) (*conn, error) {
	c, err := net.DialTimeout("tcp", address, limit)
	if err != nil {
		return nil, err
	}
	connection := &conn{c, bufio.NewReader(c)}
	if group == 1 {
		return connection, nil // connections start in group 1
	}
	if _, err := connection.do(limit, []string{"select", fmt.Sprint(group)}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return connection, nil
}

// do pipelines commands and returns their answers; nil stands for a null. It stops at the first error
// reply, and returns the answers before it too.
func (c *conn) do(limit time.Duration, commands ...[]string) ([]any, error) {
	if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
		return nil, err
	}
	var request []byte
	for _, words := range commands {
		request = resp.AppendCommand(request, words)
	}
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	var answers []any
	for i := range commands {
		answer, err := resp.ReadReply(c.r)
		if text, ok := answer.(resp.ErrorReply); ok {
			err = fmt.Errorf("-%w", text)
		}
		if err != nil {
			return answers, fmt.Errorf("%s: %w", strings.Join(commands[i][:min(2, len(commands[i]))], " "), err)
		}
		answers = append(answers, answer)
	}
	return answers, nil
}
