package adminport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// changeMembersMax bounds what one change names.
const changeMembersMax = 64

// getMembers answers with the members of a group: ?group=N, or the first. With ?current=true it first catches up with
// the leader.
func (a *Port) getMembers(w http.ResponseWriter, r *http.Request) error {
	id, err := groupQuery(r)
	var current bool
	if err == nil {
		current, err = boolQuery(r, "current")
	}
	var g *node.Group
	if err == nil {
		g, err = a.findGroup(id)
	}
	if err == nil && current {
		err = g.CatchUp(r.Context())
	}
	if err != nil {
		return err
	}
	return writeJSON(w, fullMembershipOf(g.ID(), g.Membership()))
}

// findGroup returns a group that runs here; 0 is the first one.
func (a *Port) findGroup(id uint64) (*node.Group, error) {
	if g := a.backend.Node.Group(cmp.Or(id, backend.FirstGroup)); g != nil {
		return g, nil
	}
	return nil, &admin.Error{Kind: admin.KindNotFound, Outcome: admin.NotDone, Message: fmt.Sprintf(
		"group %d does not run on node %d; GET /v1/groups lists the running groups", cmp.Or(id, backend.FirstGroup),
		a.backend.Config.Node.ID)}
}

// postMembers changes the members of a group. It streams lines of progress, and a last line with the result.
func (a *Port) postMembers(w http.ResponseWriter, r *http.Request, wanted admin.ChangeRequest) error {
	if err := checkChange(&wanted); err != nil {
		return err
	}
	g, err := a.findGroup(wanted.Group)
	if err != nil {
		return err
	}
	s, err := a.openStream(w, r)
	if err != nil {
		return err
	}
	defer s.close()
	a.backend.Logger.Info("membership change requested", "group", g.ID(), "from", r.RemoteAddr,
		"change", fmt.Sprintf("%+v", wanted))
	a.followChange(r.Context(), s, g, changeOf(&wanted))
	return nil
}

// followChange carries out a change and streams its progress. If the caller leaves, the change stops at the step that
// it has reached.
func (a *Port) followChange(ctx context.Context, s *stream, g *node.Group,
	change node.Change) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	progress, end := make(chan node.ChangeProgress, 16), make(chan admin.Line, 1)
	note, forget := a.recorder.trackChange(g.ID())
	defer forget()
	go func() {
		m, err := g.ChangeMembership(ctx, change, func(p node.ChangeProgress) {
			select {
			case progress <- p:
			default: // the caller reads too slowly; a later line has the newer progress
			}
		})
		if err != nil {
			failure, _ := errorAndStatus(err)
			end <- admin.Line{Error: failure}
			return
		}
		end <- admin.Line{Membership: new(fullMembershipOf(g.ID(), m))}
	}()
	ticker := time.NewTicker(streamPeriod)
	defer ticker.Stop()
	var last node.Phase
	var told time.Time
	for {
		var err error
		select {
		case p := <-progress:
			// The group reports every tick, which is more than callers need.
			if p.Phase == last && time.Since(told) < progressPeriod {
				continue
			}
			last, told = p.Phase, time.Now()
			line := progressOf(&p)
			note(line)
			err = s.send(admin.Line{Progress: line})
		case <-ticker.C:
			if err = s.keepAlive(); err == nil && g.Status().Leader == 0 { // no progress is reported without a leader
				last = ""
				err = s.send(admin.Line{Progress: &admin.Progress{Step: admin.StepNoLeader}})
			}
		case result := <-end:
			_ = s.send(result) // the caller may be gone
			return
		}
		if err != nil {
			cancel()
			<-end
			return
		}
	}
}

// postTransfer hands the leadership of a group over.
func (a *Port) postTransfer(w http.ResponseWriter, r *http.Request, wanted admin.Transfer) error {
	if wanted.To == 0 || wanted.To > replicaid.MemberMax {
		return invalid("to = %d: want a member ID", wanted.To)
	}
	g, err := a.findGroup(wanted.Group)
	if err != nil {
		return err
	}
	return writeDone(w, g.TransferLeadership(r.Context(), wanted.To))
}

// postDrain hands every leadership of this node over.
func (a *Port) postDrain(w http.ResponseWriter, r *http.Request, _ admin.Drain) error {
	a.options.OnDrain()
	return writeDone(w, a.backend.Node.Drain(r.Context()))
}

// checkChange reports all mistakes in a change that show without asking the group.
func checkChange(c *admin.ChangeRequest) error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if c.Empty() {
		bad("empty membership change: want add, learn, promote, remove or readdress")
	}
	named := 0
	for _, list := range []struct {
		name    string
		members []admin.Member
	}{{"add", c.Add}, {"learn", c.Learn}, {"readdress", c.Readdress}} {
		named += len(list.members)
		for i, m := range list.members {
			checkMember(fmt.Sprintf("%s[%d]", list.name, i), &m, bad)
		}
	}
	for _, list := range []struct {
		name string
		ids  []uint64
	}{{"promote", c.Promote}, {"remove", c.Remove}} {
		named += len(list.ids)
		for i, id := range list.ids {
			if id == 0 || id > replicaid.MemberMax {
				bad("%s[%d] = %d: want a member ID", list.name, i, id)
			}
		}
	}
	if named > changeMembersMax {
		bad("the change lists %d members: want at most %d", named, changeMembersMax)
	}
	if len(errs) > 0 {
		return invalid("%v", errors.Join(errs...))
	}
	return nil
}

func checkMember(where string, m *admin.Member, bad func(format string, args ...any)) {
	if m.ID == 0 || m.ID > replicaid.MemberMax {
		bad("%s.id = %d: want a number from 1 to 2^62-1", where, m.ID)
	}
	for _, a := range []struct{ name, address string }{{"peer", m.Peer}, {"client", m.Client},
		{"admin", m.Admin}} {
		if !isDialable(a.address, a.name == "admin") {
			bad("%s.%s = %q: want the member's advertised host:port", where, a.name, a.address)
		}
	}
}

// isDialable reports whether an address is host:port of one host. If any is true, it also accepts a wildcard such as
// 0.0.0.0.
func isDialable(address string, any bool) bool {
	host, port, ok := input.SplitAddress(address)
	if !ok || host == "" || port == 0 || len(address) > 300 {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return err != nil || any || !ip.IsUnspecified()
}

func changeOf(c *admin.ChangeRequest) node.Change {
	return node.Change{Version: c.Version, Add: nodeMembers(c.Add), Learn: nodeMembers(c.Learn),
		Promote: c.Promote, Remove: c.Remove, Readdress: nodeMembers(c.Readdress)}
}

func nodeMembers(list []admin.Member) []node.Member {
	var members []node.Member
	for _, m := range list {
		members = append(members, node.Member{ID: m.ID, Address: m.Peer, Client: m.Client,
			Admin: m.Admin, Incarnation: m.Incarnation})
	}
	return members
}

func membershipOf(group uint64, m node.Membership) admin.Membership {
	return admin.Membership{Group: group, Version: m.Version, Joint: m.Joint,
		Voters: adminMembers(m.Voters), Learners: adminMembers(m.Learners),
		Leaving: adminMembers(m.Leaving), NewDisks: m.NewDisks}
}

// fullMembershipOf adds former members.
func fullMembershipOf(group uint64, m node.Membership) admin.Membership {
	full := membershipOf(group, m)
	full.Removed = append([]uint64{}, m.Removed...)
	return full
}

func progressOf(p *node.ChangeProgress) *admin.Progress {
	progress := &admin.Progress{Step: string(p.Phase)}
	for _, m := range p.Members {
		progress.Members = append(progress.Members, admin.MemberProgress(m))
	}
	return progress
}

func adminMembers(list []node.Member) []admin.Member {
	members := []admin.Member{}
	for _, m := range list {
		members = append(members, adminMember(m))
	}
	return members
}

// adminMember returns a member as the admin API shows it. The two types differ in their JSON.
func adminMember(m node.Member) admin.Member {
	return admin.Member{ID: m.ID, Peer: m.Address, Client: m.Client, Admin: m.Admin, Incarnation: m.Incarnation}
}
