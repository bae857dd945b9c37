package caller

import (
	"context"
	"errors"
	"strings"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/statemachine"
)

// Native is a load that uses the Go client as a program would: all clients share it.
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
	words := c.commands.fill(r)
	args := make([]string, len(words)-1)
	for i, word := range words[1:] {
		args[i] = string(word)
	}
	command := client.Command(string(words[0]), args...)
	c.pending = append(c.pending, c.group.Start(ctx, statemachine.Request{Command: command, IsRead: r.IsRead}))
	return nil
}

func (c *nativeConn) Receive(ctx context.Context) error {
	oldest := c.pending[0]
	c.pending = append(c.pending[:0], c.pending[1:]...)
	answer, err := oldest.Wait(ctx)
	if err != nil {
		return &load.Failure{Kind: kindOf(err), Err: err}
	}
	if len(answer) > 0 && answer[0] == '-' {
		return refusal(strings.TrimSpace(string(answer[1:])))
	}
	return nil
}

func (c *nativeConn) Close() error { return nil }

// kindOf names what a request has ended with.
func kindOf(err error) string {
	for _, kind := range []error{client.ErrUnknown, client.ErrUnavailable, client.ErrRefused, client.ErrTooLarge} {
		if errors.Is(err, kind) {
			return strings.TrimPrefix(kind.Error(), "client: ")
		}
	}
	return "other"
}

// refusal is an answer of the service that is an error. Its first word is its code.
func refusal(text string) error {
	code, _, _ := strings.Cut(text, " ")
	return &load.Failure{Kind: code, Err: errors.New(text)}
}
