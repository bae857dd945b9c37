package remote

import (
	"context"
	"fmt"
	"net/http"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
)

// Track updates the members to ask from the membership on the node at address, for a command that may outlive all members that
// it started with. It forgets former members, except those named by --admin or the cluster file. If the node does not respond,
// nothing changes.
func (c *Cluster) Track(ctx context.Context, address string) {
	ctx, cancel := context.WithTimeout(ctx, AskTimeout)
	defer cancel()
	var m admin.Membership
	err := c.Call(ctx, http.MethodGet, address, fmt.Sprintf("/v1/members?group=%d", FirstGroup), nil, &m)
	if err != nil || len(m.Voters) == 0 {
		return
	}
	m.ToMembers()
	c.Asked = c.Asked[:len(c.admin)+len(c.Configured)]
	c.learn(&m)
}

// ReloadMembers reads the cluster file again, if the command uses one, and adds its members to those that are asked. It finds a
// cluster whose members were all replaced while none was reachable. It ignores an invalid file, which may be half written.
func (c *Cluster) ReloadMembers() {
	if c.loaded == nil {
		return
	}
	if cfg, err := config.Load(c.loadedFrom, config.Overrides{NoNode: true}); err == nil && cfg.Cluster.ID == c.ID {
		c.learn(&admin.Membership{Voters: ToAsk(cfg.Members)})
	}
}
