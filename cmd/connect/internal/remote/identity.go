package remote

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// The addresses that members advertise can lead to another cluster, as behind a tunnel. So an address receives only status
// requests until its status has been accepted. Every node must have the cluster's name. A node at a learned address must also have
// the UUID of a node at a configured one, that is, one from --admin or the cluster file.

// identity describes the last status from an address.
type identity struct {
	member           uint64
	uuid, generation string
	// notReady is why the node does not serve. A node that a recovery or restore has left behind names its peers' generation there.
	// Nothing else distinguishes that generation from an unrelated cluster that was restored later.
	notReady string

	isForeign bool // the status was rejected
	isCurrent bool // the status was accepted, and no connection to the address has failed since
}

// configuredAddresses returns the admin addresses from --admin or the cluster file.
func (c *Cluster) configuredAddresses() []string {
	addresses := slices.Clone(c.admin)
	for _, m := range EndpointsOf(c.Configured) {
		addresses = append(addresses, m.Admin)
	}
	return addresses
}

// identityAt returns the zero value if the address has not reported a status.
func (c *Cluster) identityAt(address string) identity {
	value, _ := c.identities.Load(address)
	known, _ := value.(identity)
	return known
}

// IsForeign reports whether the last status from an admin address came from another cluster.
func (c *Cluster) IsForeign(address string) bool { return c.identityAt(address).isForeign }

// namedKey is a context key. Its value is true if the user has named a request's address, which may
// then have any cluster UUID.
type namedKey struct{}

// identify records the status from an address, and returns an error if it comes from another cluster.
func (c *Cluster) identify(ctx context.Context, address string, s *admin.Status) error {
	isNamed, _ := ctx.Value(namedKey{}).(bool)
	err := overview.Check(s, 0, c.ID)
	isLearned := !isNamed && !slices.Contains(c.configuredAddresses(), address)
	if err == nil && isLearned && s.UUID != "" && !c.AnyUUID {
		err = c.checkUUID(address, s)
	}

	c.identities.Store(address, identity{member: s.Self.ID, uuid: s.UUID, generation: s.Generation, notReady: s.NotReady,
		isForeign: err != nil, isCurrent: err == nil})
	return err
}

// checkUUID compares the status from a learned address with those from the configured ones. It succeeds if none of them has a UUID.
func (c *Cluster) checkUUID(address string, s *admin.Status) (err error) {
	for _, configured := range c.configuredAddresses() {
		switch named := c.identityAt(configured); {
		case named.uuid == "", named.isForeign:
		case named.uuid == s.UUID:
			return nil
		case s.Generation > named.generation && strings.Contains(named.notReady, s.Generation):
			c.Logf("warning: %s belongs to an earlier generation; using the later one at %s", configured, address)
			return nil
		default:
			err = fmt.Errorf("response is from another cluster or generation of the same name (UUID %q, not %q); "+
				"to use that one, pass its address to --admin", s.UUID, named.uuid)
		}
	}
	return err
}

// IsAmbiguous reports whether any address has reported another cluster UUID than this address, under the same name.
func (c *Cluster) IsAmbiguous(address string) bool {
	uuid := c.identityAt(address).uuid
	for _, value := range c.identities.Range {
		if other := value.(identity); other.isCurrent && other.uuid != "" && other.uuid != uuid {
			return true
		}
	}
	return false
}

// otherAddress returns another address at which a member has responded, or else the given one, which has led to a different member.
func (c *Cluster) otherAddress(address string, member uint64) string {
	for other, value := range c.identities.Range {
		known := value.(identity)
		if other != address && known.isCurrent && known.member == member && known.uuid == c.identityAt(address).uuid {
			return other.(string)
		}
	}
	return address
}
