package apply

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/codec"
)

// FirstGroup is the group whose log records which other groups exist.
const FirstGroup = 1

const (
	// GroupIDMax is the largest id of a group.
	GroupIDMax = 1 << 63
	// groupsMax is how many groups can exist at a time, not counting the first group.
	groupsMax = 1 << 14
	// idRunsMax bounds the record of used ids, which is kept as runs of consecutive ids.
	idRunsMax = 1 << 16
)

// InitialMember is a voter that a group begins with. Incarnation tells its data directory from a later one under the same id; 0 = it
// was not known when the group was created.
type InitialMember struct{ ID, Incarnation uint64 }

// CreatedGroup is a group of the catalog.
type CreatedGroup struct {
	ID uint64
	// Index is the entry in the log of the first group that created this group. The voters of the first group at that entry
	// are the founders.
	Index          uint64
	InitialMembers []InitialMember
	token          uint64 // tells a repeated command from another command for the same id
}

// Catalog lists the groups that exist, except the first group. The id of a removed group is never used again. A published
// catalog is immutable.
type Catalog struct {
	groups map[uint64]*CreatedGroup
	used   []idRun // ids that exist or have existed, in order, not adjoining
	sharding
}

// clone returns a copy that commands can modify without affecting c.
func (c *Catalog) clone() *Catalog {
	next := *c
	next.groups, next.used = maps.Clone(c.groups), slices.Clone(c.used)
	next.zones, next.decommissioning = maps.Clone(c.zones), maps.Clone(c.decommissioning) // keys is replaced, never modified
	return &next
}

// idRun is the ids from first to last.
type idRun struct{ first, last uint64 }

// Group returns a group that exists.
func (c *Catalog) Group(id uint64) (CreatedGroup, bool) {
	if g := c.groups[id]; g != nil {
		return *g, true
	}
	return CreatedGroup{}, false
}

// Groups returns the groups that exist, by id.
func (c *Catalog) Groups() []CreatedGroup {
	list := make([]CreatedGroup, 0, len(c.groups))
	for _, g := range c.groups {
		list = append(list, *g)
	}
	slices.SortFunc(list, func(a, b CreatedGroup) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// Removed reports whether a group has existed and was removed. It is false for a nil catalog.
func (c *Catalog) Removed(id uint64) bool {
	return c != nil && c.wasUsed(id) && c.groups[id] == nil
}

func (c *Catalog) wasUsed(id uint64) bool {
	i := c.runAfter(id)
	return i > 0 && c.used[i-1].last >= id
}

// runAfter returns the position of the first run that begins after id.
func (c *Catalog) runAfter(id uint64) int {
	i, _ := slices.BinarySearchFunc(c.used, id, func(r idRun, id uint64) int {
		if r.first <= id {
			return -1
		}
		return 1
	})
	return i
}

// use marks a new id as used. It reports false if that would make more than idRunsMax runs.
func (c *Catalog) use(id uint64) bool {
	i := c.runAfter(id)
	before := i > 0 && c.used[i-1].last+1 == id
	after := i < len(c.used) && c.used[i].first == id+1
	switch {
	case before && after:
		c.used[i-1].last = c.used[i].last
		c.used = slices.Delete(c.used, i, i+1)
	case before:
		c.used[i-1].last = id
	case after:
		c.used[i].first = id
	case len(c.used) >= idRunsMax:
		return false
	default:
		c.used = slices.Insert(c.used, i, idRun{id, id})
	}
	return true
}

// catalog is the stage's mutable catalog, with the immutable copy that it has published.
type catalog struct {
	Catalog
	published *Catalog // nil = the catalog has changed since it was last published
}

// get returns an immutable copy of the catalog.
func (c *catalog) get() *Catalog {
	if c.published == nil {
		c.published = c.clone()
	}
	return c.published
}

// Catalog returns the groups that exist as of the last entry applied. It returns the same pointer until they change.
func (s *State) Catalog() *Catalog { return s.catalog.get() }

// The commands of the catalog and their answers. The numbers are part of the log's format.
//
//	create: u8 1 │ uvarint id │ uvarint token │ founders
//	remove: u8 2 │ uvarint id
//	founders: uvarint n │ { uvarint id │ uvarint incarnation } × n
const (
	catalogCreate = 1
	catalogRemove = 2

	catalogDone      = 0
	catalogExists    = 1
	catalogRemoved   = 2
	catalogUnknown   = 3
	catalogFull      = 4
	catalogInvalid   = 5
	catalogScattered = 6

	catalogTooFewNodes = 7
)

// CreateGroup returns the system command that creates a group. The group's founders are the voters of the first group when the
// command is applied. The argument founders only supplies their incarnations; a voter that it does not name gets incarnation
// 0. A command with the same token may be repeated.
func CreateGroup(id, token uint64, founders []InitialMember) []byte {
	b := binary.AppendUvarint([]byte{systemCatalog, catalogCreate}, id)
	return appendInitialMembers(binary.AppendUvarint(b, token), founders)
}

// RemoveGroup returns the system command that removes a group. It may be repeated.
func RemoveGroup(id uint64) []byte {
	return binary.AppendUvarint([]byte{systemCatalog, catalogRemove}, id)
}

// ParseCatalogResponse decodes the answer to a catalog command: nil, or one of the refusals of this package.
func ParseCatalogResponse(answer []byte) error {
	if len(answer) != 1 {
		return fmt.Errorf("%w: catalog response", ErrMalformed)
	}
	switch answer[0] {
	case catalogDone:
		return nil
	case catalogExists:
		return ErrGroupExists
	case catalogRemoved:
		return ErrGroupRemoved
	case catalogUnknown:
		return ErrNoGroup
	case catalogTooFewNodes:
		return ErrTooFewNodes
	case catalogFull:
		return fmt.Errorf("%w: the limit is %d", ErrTooManyGroups, groupsMax)
	case catalogScattered:
		return fmt.Errorf("%w: the used group IDs are too fragmented (limit: %d gaps)", ErrTooManyGroups, idRunsMax)
	}
	return ErrGroupID
}

// apply executes a command of the catalog and returns its answer. state is the membership of the
// first group.
func (c *catalog) apply(data []byte, index uint64, state *pb.ConfState) ([]byte, error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: empty catalog command", ErrMalformed)
	}
	d := codec.NewReader(data[1:])
	var code byte
	switch data[0] {
	case catalogCreate:
		g := &CreatedGroup{ID: d.Uvarint(), Index: index, token: d.Uvarint()}
		named := readInitialMembers(&d)
		if d.Failed() {
			break
		}
		g.InitialMembers = initialMembersOf(state, named)
		code = c.create(g)
	case catalogRemove:
		if id := d.Uvarint(); !d.Failed() {
			code = c.remove(id)
		}
	case catalogBootstrap, catalogSetNode, catalogDeclareKeys, catalogDecommission:
		code = c.applySharding(data[0], &d, index, state)
	default:
		return nil, fmt.Errorf("%w: unknown catalog command %d: written by a different version of Connect",
			ErrMalformed, data[0])
	}
	return []byte{code}, checkEnd(&d, "catalog command")
}

func initialMembersOf(state *pb.ConfState, named []InitialMember) []InitialMember {
	founders := make([]InitialMember, 0, len(state.GetVoters()))
	for _, id := range state.GetVoters() {
		f := InitialMember{ID: id}
		for _, n := range named {
			if n.ID == id {
				f = n
			}
		}
		founders = append(founders, f)
	}
	return founders
}

func (c *catalog) create(g *CreatedGroup) byte {
	known := c.groups[g.ID]
	switch {
	case g.ID <= FirstGroup || g.ID > GroupIDMax || c.replicas != 0:
		return catalogInvalid
	case known != nil && known.token == g.token:
		return catalogDone
	case known != nil:
		return catalogExists
	case c.wasUsed(g.ID):
		return catalogRemoved
	case len(c.groups) >= groupsMax:
		return catalogFull
	case !c.use(g.ID):
		return catalogScattered
	}
	if c.groups == nil {
		c.groups = map[uint64]*CreatedGroup{}
	}
	c.groups[g.ID], c.published = g, nil
	return catalogDone
}

func (c *catalog) remove(id uint64) byte {
	switch {
	case c.replicas != 0:
		return catalogInvalid
	case c.groups[id] != nil:
		delete(c.groups, id)
		c.published = nil
	case !c.wasUsed(id):
		return catalogUnknown
	}
	return catalogDone
}

// catalogFormat is the first byte of an encoded catalog. A catalog that has never had a group is encoded as no bytes.
const catalogFormat = 1

// shardedCatalogFormat is catalogFormat followed by the output of appendSharding. Only sharded clusters write it.
const shardedCatalogFormat = 2

// appendTo appends the encoding of the catalog:
//
//	u8 format = 1 │ uvarint groups │ group × groups │ uvarint runs │ run × runs
//	group: uvarint id │ uvarint index │ uvarint token │ founders, as in a command
//	run: uvarint first │ uvarint last
func (c *catalog) appendTo(dst []byte) []byte {
	if len(c.used) == 0 {
		return dst
	}
	start := len(dst)
	dst = binary.AppendUvarint(append(dst, catalogFormat), uint64(len(c.groups)))
	for _, g := range c.Groups() {
		dst = binary.AppendUvarint(dst, g.ID)
		dst = binary.AppendUvarint(dst, g.Index)
		dst = appendInitialMembers(binary.AppendUvarint(dst, g.token), g.InitialMembers)
	}
	dst = binary.AppendUvarint(dst, uint64(len(c.used)))
	for _, r := range c.used {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, r.first), r.last)
	}
	if c.replicas != 0 {
		dst[start] = shardedCatalogFormat
		dst = c.appendSharding(dst)
	}
	return dst
}

// parse is the inverse of appendTo.
func (c *catalog) parse(src []byte) error {
	*c = catalog{}
	if len(src) == 0 {
		return nil
	}
	if src[0] != catalogFormat && src[0] != shardedCatalogFormat {
		return otherFormat("catalog", src[0], shardedCatalogFormat)
	}
	d := codec.NewReader(src[1:])
	c.groups = map[uint64]*CreatedGroup{}
	for range d.Uvarint() {
		g := &CreatedGroup{ID: d.Uvarint(), Index: d.Uvarint(), token: d.Uvarint()}
		g.InitialMembers = readInitialMembers(&d)
		if d.Failed() {
			break
		}
		c.groups[g.ID] = g
	}
	for range d.Uvarint() {
		r := idRun{d.Uvarint(), d.Uvarint()}
		if d.Failed() {
			break
		}
		c.used = append(c.used, r)
	}
	if src[0] == shardedCatalogFormat {
		c.sharding = readSharding(&d)
	}
	return checkEnd(&d, "catalog")
}

func appendInitialMembers(dst []byte, founders []InitialMember) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(founders)))
	for _, f := range founders {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, f.ID), f.Incarnation)
	}
	return dst
}

func readInitialMembers(d *codec.Reader) (list []InitialMember) {
	for range d.Uvarint() {
		f := InitialMember{d.Uvarint(), d.Uvarint()}
		if d.Failed() {
			return nil
		}
		list = append(list, f)
	}
	return list
}
