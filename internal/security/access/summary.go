package access

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
)

// A Summary is one member's vote on the users. It has a slot for each role and secret in that
// member's file, and maps the slot to a checksum of its content. Summaries are compared between
// releases, and are never changed once they are complete.
//
// The unit is a role or a secret instead of a user, so that a user who gains one keeps working on
// all members while the files arrive.
type Summary map[string]string

// ChecksumLength is the length of a slot's name, and of the checksum of a secret. Release 0.14
// identifies a role or a secret by a longer form of the same checksum.
const ChecksumLength = 9

// The content of a role's slot.
const (
	builtInRole = "b"
	customRole  = "c"
)

// slotsMax bounds a summary to 184 kB of JSON. Without custom roles, no file exceeds it.
const slotsMax = 10 * usersMax

// partialSlot is present, and empty, if a summary omits the custom roles.
const partialSlot = "partial"

// The kinds of secrets. A token has two slots, one for its text in the file and one for its value,
// so that it can move into a variable. A password has none for its value, which could be guessed.
const (
	passwordText = "password"
	tokenText    = "token"
	tokenValue   = "token value"
)

// includedRoles lists the built-in roles that each includes on all ports, in ascending order.
// Admin omits Backup, for which release 0.14 has no revocations.
var includedRoles = map[Role][]Role{
	Backup: {Backup},
	Read:   {Read},
	Tenant: {Tenant},
	Write:  {Read, Tenant, Write},
	Admin:  {Read, Tenant, Write, Admin},
}

// add adds a user's slots. tokenHash is e.Token, or for env:NAME the stored form of its value.
func (s Summary) add(e *Entry, tokenHash string) {
	for _, role := range e.Roles {
		s[e.roleSlot(role)] = customRole
	}
	for _, role := range includedRoles[e.Role] { // last, because a custom role can be named backup
		s[e.roleSlot(role.String())] = builtInRole
	}

	if e.Password != "" {
		s[e.secretSlot(passwordText)] = e.checksum("s", "password "+e.Password)
	}
	if e.Token != "" {
		s[e.secretSlot(tokenText)] = e.checksum("s", "token "+e.Token)
		s[e.secretSlot(tokenValue)] = e.checksum("s", "token "+tokenHash)
	}
}

// Bounded returns a summary that fits into a message. If s does not, the result abstains on the
// custom roles.
func (s Summary) Bounded() Summary {
	if len(s) <= slotsMax {
		return s
	}

	partial := maps.Clone(s)
	maps.DeleteFunc(partial, func(_, content string) bool { return content == customRole })
	partial[partialSlot] = ""
	return partial
}

// outvoted returns the slots for which a majority of the voters agrees on other content than s has,
// or on none. It is not enough that a majority differs from s: members that have each salted the
// same password would all reject it.
func (s Summary) outvoted(votes []Summary, voters int) map[string]bool {
	type objection struct{ slot, content string }
	counts := map[objection]int{}
	for _, vote := range votes {
		for slot, content := range vote {
			if content != s[slot] {
				counts[objection{slot, content}]++
			}
		}

		_, isPartial := vote[partialSlot]
		for slot, content := range s {
			abstains := isPartial && content == customRole
			if vote[slot] == "" && !abstains {
				counts[objection{slot, ""}]++
			}
		}
	}

	slots := map[string]bool{}
	for o, count := range counts {
		if count > voters/2 {
			slots[o.slot] = true
		}
	}
	return slots
}

func (e *Entry) roleSlot(role string) string   { return e.checksum("r", role) }
func (e *Entry) secretSlot(kind string) string { return e.checksum("s", kind) }

func (e *Entry) checksum(prefix, text string) string {
	sum := sha256.Sum256([]byte(e.Name + " " + text))
	return (prefix + base64.RawURLEncoding.EncodeToString(sum[:]))[:ChecksumLength]
}
