package caller

import (
	"context"
	"errors"
	"strings"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/statemachine"
)

// Native returns a dialer whose connections share one Go client, as the goroutines of an application would.
func Native(group *client.Group, commands *Commands) load.Dial {
	return func(context.Context, int) (load.Conn, error) {
		return &nativeConn{group: group, commands: commands}, nil
	}
}

type nativeConn struct {
	group    *client.Group
	commands *Commands
	pending  []statemachine.Pending
}

func (c *nativeConn) Send(ctx context.Context, r load.Request) error {
	argv := c.commands.fill(r)
	args := make([]string, len(argv)-1)
	for i, arg := range argv[1:] {
		args[i] = string(arg)
	}
	command := client.Command(string(argv[0]), args...)
	c.pending = append(c.pending, c.group.Start(ctx, statemachine.Request{Command: command, IsRead: r.IsRead}))
	return nil
}

func (c *nativeConn) Receive(ctx context.Context) error {
	oldest := c.pending[0]
	c.pending = append(c.pending[:0], c.pending[1:]...)
	response, err := oldest.Wait(ctx)
	if err != nil {
		return &load.Failure{Kind: kindOf(err), Err: err}
	}
	if len(response) > 0 && response[0] == '-' {
		return replyFailure(strings.TrimSpace(string(response[1:])))
	}
	return nil
}

func (c *nativeConn) Close() error { return nil }

// kindOf classifies a client error for the failure counts.
func kindOf(err error) string {
	for _, kind := range []error{client.ErrUnknown, client.ErrUnavailable, client.ErrRefused, client.ErrTooLarge} {
		if errors.Is(err, kind) {
			return strings.TrimPrefix(kind.Error(), "client: ")
		}
	}
	return "other"
}

// replyFailure converts a RESP error reply to a failure, using its error code as the kind.
func replyFailure(text string) error {
	code, _, _ := strings.Cut(text, " ")
	return &load.Failure{Kind: code, Err: errors.New(text)}
}
