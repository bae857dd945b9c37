package redis

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

// callerState identifies a connection to state machines; see server.Caller and server.OnDisconnect. It survives RESET.
type presence struct {
	id     string  // generated on first use
	places []place // to notify on disconnect
}

type place struct {
	group    *node.Group
	database uint64
}

const endRetryPeriod = 100 * time.Millisecond

// settingFor returns the connection settings to send with a command.
func (c *connection) settingFor(spec *commands.Spec) wire.Setting {
	s := c.setting()
	if !spec.HasCaller {
		return s
	}
	p := &c.presence
	if p.id == "" {
		p.id = rand.Text()
	}
	here := place{c.client.group, s.Database}
	if c.atEnd != nil && spec != c.atEnd && spec.Kind == commands.Write && !slices.Contains(p.places, here) {
		p.places = append(p.places, here)
	}
	s.Text = commands.Caller{User: c.client.grant.User(), Name: c.client.name, Connection: p.id}.Before(s.Text)
	return s
}

// notifyDisconnect runs the OnDisconnect command in each database that recorded the connection.
func (c *connection) reportEnd() {
	if len(c.presence.places) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(c.port.Ended(), c.backend.Config.Limits.RequestTimeout)
	defer cancel()
	for _, at := range c.presence.places {
		if err := c.reportEndTo(ctx, at); err != nil {
			c.backend.Logger.Warn("failed to notify the service of a client disconnect", "group", at.group.ID(), "error", err)
		}
	}
}

func (c *connection) reportEndTo(ctx context.Context, at place) error {
	group, setting := at.group, c.settingFor(c.atEnd)
	setting.Database = at.database
	command := wire.AppendCommandWith(nil, setting, c.atEnd.Name, nil)
	if err := c.backend.CheckSupported(c.atEnd, command); err != nil {
		return err
	}
	for {
		_, err := c.backend.Execute(ctx, group, command, c.atEnd)
		if err == nil || errors.Is(err, node.ErrClosed) || c.backend.Group(group.ID()) != group {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(endRetryPeriod):
		}
	}
}
