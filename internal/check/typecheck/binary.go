package typecheck

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/typediff"
)

// ErrNoTypes is the result of the flag -types for a RESP service.
var ErrNoTypes = errors.New("the service has no schema: only typed services have one, and this is a RESP service")

// Binary describes a binary for connect upgrade check. Only Types is stored in the data directory.
type Binary struct {
	Types
	// Commands holds the commands that clients can call, by name.
	Commands map[string]typed.Signature `json:"commands"`
	// OldestVersion and NewestVersion are the range of supported service versions.
	OldestVersion int `json:"oldest_version"`
	NewestVersion int `json:"newest_version"`
	// UniqueIndexes lists the indexes that a sharded cluster rejects.
	UniqueIndexes []string `json:"unique_indexes,omitempty"`
	// ForeignTypes is Types.Foreign, which the JSON of Types omits.
	ForeignTypes []string `json:"foreign_types,omitempty"`
	// JSON lists what would prevent a node with an HTTP port from starting.
	JSON JSONForms `json:"json,omitzero"`
	// FormatLevel is the highest level that the binary can read.
	FormatLevel rollout.Format `json:"format_level"`
}

// JSONForms lists what can prevent a binary from serving its commands over HTTP.
type JSONForms struct {
	// Errors describes the types that have no safe JSON form.
	Errors []string `json:"errors,omitempty"`
}

// Check returns an error if a node with an HTTP port must not start.
func (f JSONForms) Check() error {
	if len(f.Errors) > 0 {
		return fmt.Errorf("the HTTP port cannot serve these types: %s", strings.Join(f.Errors, "; "))
	}
	return nil
}

// Predict adds the result of Check to that of connect upgrade check.
func (f JSONForms) Predict(check *admin.UpgradeCheckResponse) {
	if err := f.Check(); err != nil {
		check.Rejections = append(check.Rejections, "its JSON is unsafe for clients of an HTTP port")
		check.Advice = strings.TrimSpace(err.Error() + ". " + check.Advice)
	}
}

// ParseBinary reads the output of the flag -types.
func ParseBinary(text []byte) (*Binary, error) {
	p := &Binary{OldestVersion: 1, NewestVersion: 1}
	if err := json.Unmarshal(text, p); err != nil {
		return nil, err
	}
	p.Foreign = p.ForeignTypes
	errs := []error{p.validate()}
	for _, s := range p.Commands {
		errs = append(errs, s.Args.Validate(), s.Response.Validate())
	}
	return p, errors.Join(errs...)
}

func (b *Binary) supports(version int) bool {
	return b.OldestVersion <= version && version <= b.NewestVersion
}

// CheckFormat adds to check whether the binary can read data of the level used, and whether its own formats can prevent a rollback.
func (b *Binary) CheckFormat(used rollout.Format, check *admin.UpgradeCheckResponse) {
	if needed := max(used, rollout.PreviousFormat); needed > b.FormatLevel { // peers reject older releases
		check.Rejections = append(check.Rejections,
			fmt.Sprintf("the cluster needs Connect %v, but the program uses an earlier release", needed))
		check.Advice = fmt.Sprintf("build the program with Connect %v or later", needed)
	}
	if b.FormatLevel > rollout.NewestFormat {
		check.RollbackBlockers = append(check.RollbackBlockers, fmt.Sprintf("a data format of Connect %v is used", b.FormatLevel))
	}
}

// CheckRevocations adds to check whether the binary would reject a member of release 0.14 because of
// its users file. That member cannot predict it; see dropHistory in package usersync.
func (b *Binary) CheckRevocations(member *admin.Status, check *admin.UpgradeCheckResponse) {
	if b.upgradesRelease(member) && member.UsersRevoked {
		check.Rejections = append(check.Rejections, "its users file has entries that another member has revoked")
		check.Advice = cmp.Or(check.Advice, "copy the current users file to every member")
	}
}

// CheckURLs adds to check the query parameters that a member of release 0.14 accepts, and that the
// binary rejects. That member cannot predict it.
func (b *Binary) CheckURLs(member *admin.Status, check *admin.UpgradeCheckResponse) {
	if !b.upgradesRelease(member) {
		return
	}
	for _, command := range slices.Sorted(maps.Keys(b.Commands)) {
		for _, name := range b.Commands[command].UntaggedBytes {
			check.Clients.Breaking = append(check.Clients.Breaking, fmt.Sprintf(
				"in %s, the []byte %s now gets status 400 in a URL: %s",
				argumentsSubject(command), name, jsonform.UntaggedBytesAdvice(name)))
		}
	}
}

// CheckHiddenFields warns of the commands that a member of release 0.14 runs for a tenant on the
// client port, and that the binary denies. No member knows whether a tenant uses that port.
func (b *Binary) CheckHiddenFields(member *admin.Status, check *admin.UpgradeCheckResponse) {
	for _, command := range slices.Sorted(maps.Keys(b.Commands)) {
		if b.upgradesRelease(member) && b.Commands[command].HasHidden {
			check.Clients.Warnings = append(check.Clients.Warnings, fmt.Sprintf(
				`the command %q has a field with json:"-", so a tenant's Go or Redis client now gets `+
					`NOPERM: see "Hidden fields" in docs/security.md`, command))
		}
	}
}

// upgradesRelease reports whether the member runs release 0.14, and the binary has a later one.
func (b *Binary) upgradesRelease(member *admin.Status) bool {
	return member.Release == rollout.PreviousRelease && b.FormatLevel > rollout.PreviousFormat
}

// CheckIdentityFields warns of each command of the running binary to which b appends a user or roles field. A node sets that field
// in every call, and rejects arguments that another member could not decode. Only with shards can a read run on another member.
func (b *Binary) CheckIdentityFields(running *Binary, shards int, check *admin.UpgradeCheckResponse) {
	for _, name := range slices.Sorted(maps.Keys(running.Commands)) {
		before, after := running.Commands[name], b.Commands[name]
		isAppended := func(position int) bool { return position >= len(before.Args[0].Fields) }
		reachesOthers := !after.IsRead || shards > 0
		if reachesOthers && slices.ContainsFunc(after.IdentityFields, isAppended) {
			check.Clients.Warnings = append(check.Clients.Warnings, fmt.Sprintf("the command %q gains a field for the user or the roles, "+
				"so if users are enabled, upgraded members reject every call with UPGRADING until all members are upgraded: "+
				`declare a new command instead; see "The user as an argument" in docs/security.md`, name))
		}
	}
}

// checkClients lists the changes that affect clients of the running binary.
func checkClients(running, next *Binary) (check admin.ClientCheck) {
	add := func(subject string, changes typediff.ClientChanges) {
		for _, text := range changes.Breaking {
			check.Breaking = append(check.Breaking, "in "+subject+", "+text)
		}
		for _, text := range changes.Warnings {
			check.Warnings = append(check.Warnings, "in "+subject+", "+text)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(running.Commands)) {
		before := running.Commands[name]
		after, exists := next.Commands[name]
		if !exists {
			check.Warnings = append(check.Warnings, fmt.Sprintf("the command %q was removed", name))
			continue
		}
		if before.IsRead != after.IsRead {
			check.Breaking = append(check.Breaking, fmt.Sprintf("the command %q changed between read and write", name))
		}
		add(argumentsSubject(name), typediff.CompareForClients(before.Args, after.Args, false))
		add(fmt.Sprintf("the response to %q", name), typediff.CompareForClients(before.Response, after.Response, true))
		if after.MinArgs > before.MinArgs || after.MaxArgs < before.MaxArgs {
			check.Warnings = append(check.Warnings, fmt.Sprintf("the command %q takes a different number of arguments from Redis clients", name))
		}
	}
	return check
}
