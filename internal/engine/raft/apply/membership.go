package apply

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/codec"
)

// Member holds the replicated metadata of one member. Its role is in Membership.ConfState.
type Member struct {
	ID uint64
	// Address is the host:port of the peer listener.
	Address string
	// Client is the address of the client listener, or empty.
	Client string
	// Admin is the address of the admin listener, or empty.
	Admin string
	// Incarnation identifies the member's data directory. It is 0 until the directory is registered.
	Incarnation uint64
}

// Membership lists the members of a group. It is immutable: each configuration change creates a new Membership.
type Membership struct {
	// Version is the index of the last configuration change.
	Version uint64
	// Members is sorted by ID, and has at most one element for each ID in ConfState.
	Members []Member
	// ConfState lists the voters and learners. It is not part of the membership's encoding: a snapshot has it in its manifest.
	ConfState *pb.ConfState
	// Removed has the ids of former members, in the order of their removal. Only the last removedMax are kept.
	Removed []uint64
	// AddressHint is the ID and the advertised peer address of a member that has no stored Address, or the zero value. Unlike
	// Member.Address, it never overrides a node's options. It may be outdated or missing, as in the data of releases up to 0.8.
	//
	// In an encoded list of members, the hint comes first and the member itself follows later. Every release keeps only the last
	// element for an ID, and no release up to 0.8 writes an ID twice.
	AddressHint Member
}

// removedMax bounds Membership.Removed. It shapes the replicated state, so it must be the same on every replica.
const removedMax = 256

// Member returns the member with the given ID.
func (d *Membership) Member(id uint64) (Member, bool) {
	i, ok := slices.BinarySearchFunc(d.Members, id, byID)
	if !ok {
		return Member{}, false
	}
	return d.Members[i], true
}

func byID(m Member, id uint64) int { return cmp.Compare(m.ID, id) }

// isMember reports whether id is a voter or a learner in state.
func isMember(state *pb.ConfState, id uint64) bool {
	return slices.Contains(state.GetVoters(), id) || slices.Contains(state.GetLearners(), id) ||
		slices.Contains(state.GetVotersOutgoing(), id) ||
		slices.Contains(state.GetLearnersNext(), id)
}

// with returns the membership after a change at version. The changed members replace those with the same ids, and members that
// are not in state are removed.
func (d *Membership) with(version uint64, state *pb.ConfState, changed []Member) *Membership {
	members := slices.Clone(d.Members)
	for _, m := range changed {
		if i, ok := slices.BinarySearchFunc(members, m.ID, byID); ok {
			members[i] = m
		} else {
			members = slices.Insert(members, i, m)
		}
	}
	members = slices.DeleteFunc(members, func(m Member) bool { return !isMember(state, m.ID) })
	return &Membership{Version: version, Members: members, ConfState: state, Removed: d.removedBy(state),
		AddressHint: d.hintAfter(state, changed)}
}

// hintAfter returns the AddressHint after a change. The hint is dropped when its member is removed or its addresses are replaced.
// The first registration of an incarnation keeps it.
func (d *Membership) hintAfter(state *pb.ConfState, changed []Member) Member {
	hasID := func(list []Member, id uint64) bool {
		return slices.ContainsFunc(list, func(m Member) bool { return m.ID == id })
	}
	if len(changed) > 0 && hasID(changed[1:], changed[0].ID) && isMember(state, changed[0].ID) {
		return changed[0]
	}

	stored, _ := d.Member(d.AddressHint.ID)
	isReplaced := stored.Incarnation != 0 && hasID(changed, stored.ID)
	if isReplaced || !isMember(state, stored.ID) {
		return Member{}
	}
	return d.AddressHint
}

// removedBy returns the ids of present and former members that are not in state.
func (d *Membership) removedBy(state *pb.ConfState) (removed []uint64) {
	before := slices.Concat(d.ConfState.GetVoters(), d.ConfState.GetLearners(), d.ConfState.GetVotersOutgoing(),
		d.ConfState.GetLearnersNext())
	slices.Sort(before)
	for _, id := range slices.Concat(d.Removed, slices.Compact(before)) {
		if !isMember(state, id) {
			removed = append(removed, id)
		}
	}
	return removed[max(0, len(removed)-removedMax):]
}

// changedMembers decodes the member metadata in a configuration change entry.
func changedMembers(e *pb.Entry) ([]Member, error) {
	var context []byte
	var err error
	switch e.GetType() {
	case pb.EntryConfChange:
		var c pb.ConfChange
		err = proto.Unmarshal(e.GetData(), &c)
		context = c.GetContext()
	case pb.EntryConfChangeV2:
		var c pb.ConfChangeV2
		err = proto.Unmarshal(e.GetData(), &c)
		context = c.GetContext()
	}
	if err != nil {
		return nil, fmt.Errorf("decode configuration change: %w", err)
	}
	if len(context) == 0 {
		return nil, nil
	}
	return ParseMembers(context)
}

// membersFormat is the first byte of encoded members.
const membersFormat = 1

// AppendMembers encodes members for the Context of a configuration change that adds or updates them.
//
//	u8 format = 1 │ uvarint members │ member × members
//	member: uvarint id │ address │ client │ admin │ uvarint incarnation
//
// A string is its length (uvarint) and its bytes.
func AppendMembers(dst []byte, members []Member) []byte {
	dst = binary.AppendUvarint(append(dst, membersFormat), uint64(len(members)))
	for _, m := range members {
		dst = binary.AppendUvarint(dst, m.ID)
		dst = appendBytes(dst, m.Address)
		dst = appendBytes(dst, m.Client)
		dst = appendBytes(dst, m.Admin)
		dst = binary.AppendUvarint(dst, m.Incarnation)
	}
	return dst
}

// ParseMembers is the inverse of AppendMembers. The result does not refer to src.
func ParseMembers(src []byte) ([]Member, error) {
	if len(src) == 0 {
		return nil, fmt.Errorf("%w: no members", ErrMalformed)
	}
	if src[0] != membersFormat {
		return nil, otherFormat("members", src[0], membersFormat)
	}
	d := codec.NewReader(src[1:])
	var members []Member
	for range d.Uvarint() {
		m := Member{ID: d.Uvarint(), Address: d.String(), Client: d.String(), Admin: d.String(),
			Incarnation: d.Uvarint()}
		if d.Failed() {
			break
		}
		members = append(members, m)
	}
	return members, checkEnd(&d, "members")
}

// appendTo encodes the membership. The removed members follow the present ones, with only their ids.
func (d *Membership) appendTo(dst []byte) []byte {
	members := slices.Clip(d.Members)
	if d.AddressHint.ID != 0 {
		members = slices.Insert(members, 0, d.AddressHint)
	}
	for _, id := range d.Removed {
		members = append(members, Member{ID: id})
	}
	return AppendMembers(binary.AppendUvarint(dst, d.Version), members)
}

// parseMembership is the inverse of appendTo. state is stored apart from src.
func parseMembership(src []byte, state *pb.ConfState) (*Membership, error) {
	d := codec.NewReader(src)
	version := d.Uvarint()
	members, err := ParseMembers(d.Rest())
	if err != nil {
		return nil, err
	}
	stored := &Membership{}
	for _, m := range members {
		stored.Removed = append(stored.Removed, m.ID) // Membership.with filters out the current members
	}
	return stored.with(version, state, members), nil
}
