package accidents

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/test/resptest"
)

// dial connects and selects the group.
func dial(address string, group uint64, limit time.Duration) (*resptest.Conn, error) {
	c, err := resptest.DialTimeout(address, limit)
	if err != nil {
		return nil, err
	}
	if group == 1 {
		return c, nil // connections start in group 1
	}
	if _, err := pipeline(c, limit, []string{"select", fmt.Sprint(group)}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// pipeline sends commands and returns their replies; nil represents a null. It stops at the first error reply, and also
// returns the replies before it.
func pipeline(c *resptest.Conn, limit time.Duration, commands ...[]string) ([]any, error) {
	if err := c.Send(limit, commands...); err != nil {
		return nil, err
	}
	var replies []any
	for i := range commands {
		reply, err := resp.ReadReply(c.In)
		if text, ok := reply.(resp.ErrorReply); ok {
			err = fmt.Errorf("-%w", text)
		}
		if err != nil {
			return replies, fmt.Errorf("%s: %w", strings.Join(commands[i][:min(2, len(commands[i]))], " "), err)
		}
		replies = append(replies, reply)
	}
	return replies, nil
}
