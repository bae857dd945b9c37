package access

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"slices"
)

// Each member has its own users file, and a copy can be late or forgotten. So the members exchange
// what they have removed from their files, and each subtracts that from its own. A peer can only
// take access away, and members with equal files subtract nothing.
//
// The unit is a fact instead of a user, so that a user who gains a role or a secret keeps working
// on the members that still have the previous file.

// A Fact is the hash of one statement of a users file: that a name exists, or that it has a role
// or a secret. Its first byte is its kind. For env:NAME only the name counts, because the members
// receive a new value one at a time.
type Fact string

// The kinds of facts. If one edit exceeds changesMax, those that sort last are kept.
const (
	roleFact   = 'r'
	secretFact = 's'
	userFact   = 'u'
)

// changesMax bounds History.Changes, and so the size of a message to a peer.
const changesMax = 4096

// Change orders the edits of a fact without clocks. Count is odd after a removal, and even after
// the fact has returned. Of all members' changes, the one with the highest count decides.
type Change struct {
	Fact  Fact   `json:"f"`
	Count uint32 `json:"n"`
}

// History is what a node knows of the edits of the members' users files. Its JSON is stored.
type History struct {
	// Listed holds the facts of this node's file, sorted.
	Listed []Fact `json:"listed,omitempty"`
	// Changes holds the last change of each fact in this node's file, oldest first. It omits those
	// with the count 0.
	Changes []Change `json:"changes,omitempty"`
	// Peers holds the Changes of the other members, by member ID.
	Peers map[uint64][]Change `json:"peers,omitempty"`
}

// SetPeer stores the changes of another member. A member that has lost its data directory reports
// none, so its earlier changes remain until it has the same file as this node.
func (h *History) SetPeer(id uint64, changes []Change, hasSameFile bool) {
	if !hasSameFile {
		isReported := map[Fact]bool{}
		for _, c := range changes {
			isReported[c.Fact] = true
		}
		earlier := slices.DeleteFunc(h.Peers[id], func(c Change) bool { return isReported[c.Fact] })
		changes = append(earlier, changes...)
	}
	h.Peers[id] = changes[max(0, len(changes)-changesMax):]
}

// Reconcile records the edits of the file in h, and revokes what the peers in h have removed.
func (u *Users) Reconcile(h *History) {
	u.mu.Lock()
	defer u.mu.Unlock()
	h.record(u.mu.file)

	counts, revoked := h.counts(), map[Fact]bool{}
	for _, f := range h.Listed {
		if counts[f]%2 == 1 {
			revoked[f] = true
		}
	}
	if !maps.Equal(revoked, u.mu.revoked) {
		u.logger.Info("applied the removals from other members' users files", "facts", len(revoked))
		u.mu.revoked = revoked
		u.publishLocked()
	}
}

// HasRevocations reports whether another member has revoked a part of this node's file.
func (u *Users) HasRevocations() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.mu.revoked) > 0
}

// counts returns the highest count of each fact.
func (h *History) counts() map[Fact]uint32 {
	counts := map[Fact]uint32{}
	for _, changes := range append(slices.Collect(maps.Values(h.Peers)), h.Changes) {
		for _, c := range changes {
			counts[c.Fact] = max(counts[c.Fact], c.Count)
		}
	}
	return counts
}

// record adds the differences between h.Listed and file to h.Changes.
func (h *History) record(file *table) {
	isNew := func(f Fact) bool {
		_, found := slices.BinarySearch(h.Listed, f)
		return !found
	}
	listed, edited := map[Fact]bool{}, map[Fact]bool{}
	for _, user := range file.users {
		// A new secret also reinstates its user's name and roles. An operator can thus log in
		// again if the member that has removed them is down.
		facts := user.facts()
		isRenewed := slices.ContainsFunc(facts, func(f Fact) bool { return f[0] == secretFact && isNew(f) })
		for _, f := range facts {
			listed[f] = true
			if isNew(f) || isRenewed && f[0] != secretFact {
				edited[f] = true
			}
		}
	}
	for _, f := range h.Listed {
		if !listed[f] {
			edited[f] = true
		}
	}

	// A member adopts the count of a peer that has made the same edit. If it exceeded that count,
	// the next edit on a peer that had not heard of it could lose to this one.
	counts := h.counts()
	h.Changes = slices.DeleteFunc(h.Changes, func(c Change) bool { return edited[c.Fact] })
	for _, f := range slices.Sorted(maps.Keys(edited)) {
		count := counts[f]
		if isListed := count%2 == 0; isListed != listed[f] {
			count++
		}
		if count > 0 {
			h.Changes = append(h.Changes, Change{f, count})
		}
	}
	h.Changes = h.Changes[max(0, len(h.Changes)-changesMax):]
	h.Listed = slices.Sorted(maps.Keys(listed))
}

func (e *Entry) fact(kind byte, value string) Fact {
	sum := sha256.Sum256([]byte(e.Name + " " + value))
	return Fact(string(kind) + base64.RawURLEncoding.EncodeToString(sum[:8]))
}

func (e *Entry) facts() []Fact {
	facts := []Fact{e.fact(userFact, "")}
	if e.Password != "" {
		facts = append(facts, e.fact(secretFact, "password "+e.Password))
	}
	if e.Token != "" {
		facts = append(facts, e.fact(secretFact, "token "+e.Token))
	}
	for _, role := range includedRoles[e.Role] {
		facts = append(facts, e.fact(roleFact, role.String()))
	}
	for _, role := range e.Roles {
		facts = append(facts, e.fact(roleFact, role))
	}
	return facts
}

// includedRoles lists the built-in roles that each includes on all ports, in ascending order.
var includedRoles = map[Role][]Role{
	Read:   {Read},
	Tenant: {Tenant},
	Write:  {Read, Tenant, Write},
	Admin:  {Read, Tenant, Write, Admin},
}

// without returns a copy of the user that lacks the revoked facts, or nil if no access remains.
func (u *user) without(revoked map[Fact]bool) *user {
	e := u.Entry
	isRevokedRole := func(name string) bool { return revoked[e.fact(roleFact, name)] }
	e.Roles, e.Role = slices.DeleteFunc(slices.Clone(e.Roles), isRevokedRole), None
	for _, role := range includedRoles[u.Role] {
		if !isRevokedRole(role.String()) {
			e.Role = role
		}
	}
	if e.Role == None || revoked[e.fact(userFact, "")] {
		return nil
	}

	kept := newUser(e)
	if revoked[e.fact(secretFact, "token "+e.Token)] {
		kept.Token = ""
	}
	if revoked[e.fact(secretFact, "password "+e.Password)] {
		kept.Password = ""
	} else {
		kept.password = u.password
	}
	return kept
}

// publishLocked makes the file without the revoked facts the current table. That ends the
// operations that are no longer permitted.
func (u *Users) publishLocked() {
	file := u.mu.file
	next := &table{users: map[string]*user{}, decoy: file.decoy, fingerprint: file.fingerprint,
		replaced: make(chan struct{})}
	for name, user := range file.users {
		if kept := user.without(u.mu.revoked); kept != nil {
			next.users[name] = kept
		}
	}
	for _, t := range file.tokens {
		if kept := next.users[t.user.Name]; kept != nil && kept.Token != "" {
			next.tokens = append(next.tokens, token{t.hash, kept})
		}
	}

	if previous := u.current.Swap(next); previous != nil {
		close(previous.replaced)
	}
}
