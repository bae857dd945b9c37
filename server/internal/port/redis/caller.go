package redis

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// callerState identifies a connection to state machines; see server.Caller and server.OnDisconnect. It survives RESET.
type callerState struct {
	id        string        // generated on first use
	databases []databaseRef // to notify on disconnect
}

type databaseRef struct {
	group    *node.Group
	database uint64
}

const disconnectRetryPeriod = 100 * time.Millisecond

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
	current := databaseRef{c.client.group, s.Database}
	if c.onDisconnect != nil && spec != c.onDisconnect && spec.Kind == commands.Write && !slices.Contains(p.databases, current) {
		p.databases = append(p.databases, current)
	}
	s.Text = commands.Caller{User: c.client.grant.User(), Name: c.client.name, Connection: p.id}.Before(s.Text)
	return s
}

// notifyDisconnect runs the OnDisconnect command in each database that recorded the connection.
func (c *connection) notifyDisconnect() {
	if len(c.presence.databases) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(c.port.Ended(), c.backend.Config.Limits.RequestTimeout)
	defer cancel()
	for _, db := range c.presence.databases {
		if err := c.notifyDisconnectIn(ctx, db); err != nil {
			c.backend.Logger.Warn("failed to notify the service of a client disconnect", "group", db.group.ID(), "error", err)
		}
	}
}

func (c *connection) notifyDisconnectIn(ctx context.Context, db databaseRef) error {
	group, setting := db.group, c.settingFor(c.onDisconnect)
	setting.Database = db.database
	command := wire.AppendCommandWith(nil, setting, c.onDisconnect.Name, nil)
	request, err := c.backend.Admit(backend.Input{Command: command, Spec: c.onDisconnect, Group: group}, nil)
	if err != nil {
		return err
	}
	for {
		_, err := c.backend.Execute(private.Of(group).WithoutInflightWait(ctx), request)
		if err == nil || errors.Is(err, node.ErrClosed) || c.backend.Group(group.ID()) != group {
			return err
		}
		if !async.Sleep(ctx, disconnectRetryPeriod) {
			return err
		}
	}
}
