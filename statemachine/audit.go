package statemachine

import (
	"slices"
	"unsafe"

	"github.com/connectraft/connect/internal/state/tree"
	"github.com/connectraft/connect/internal/state/typed"
)

// SetAudit is for package smtest.
func (m *machine) SetAudit(a *typed.Audit) { m.commands.audit = a }

// isHeldOpen reports whether a test treats the index as incomplete. The leader activates a version only after earlier builds have
// ended, unless an index has duplicates or is going to be removed.
func (x *boundIndex) isHeldOpen() bool {
	c, d := x.set.commands, x.declaration
	mayBeIncomplete := d.Since != 0 && (d.Since == c.version || x.index.isUnique || d.Until != 0)
	if c.audit == nil || !mayBeIncomplete {
		return false
	}
	c.audit.QueriedAdded.Store(true)
	return c.audit.HoldsBuilds
}

// auditRemoved records a query of the index if the active version has removed it.
func (x *boundIndex) auditRemoved() {
	c, d := x.set.commands, x.declaration
	isRemoved := d.Until != 0 && c.version >= d.Until
	if c.audit != nil && isRemoved {
		c.audit.QueriedRemoved.Store(d)
	}
}

// auditScanned monitors an element that Scan yields, unless the write has stored it and may thus still modify it.
func (u *mapUndo) auditScanned(key any, elem unsafe.Pointer) {
	u.log.mu.Lock()
	defer u.log.mu.Unlock()
	isStored := slices.ContainsFunc(u.replaced, func(e replacedEntry) bool {
		replaced, _ := tree.Fields(e.entry)
		return replaced.Interface() == key
	})
	if !isStored {
		u.log.memory.Monitor(u.elem, elem)
	}
}

// auditCopies is called at the end of a write, before any rollback.
func (u *undoLog) auditCopies() {
	changed, isMissed := u.memory.Changes()
	for _, m := range u.maps {
		if !m.elem.IsPlain() {
			changed += len(m.replaced)
		}
	}
	u.audit.Copied, u.audit.Changed = u.memory.Values, changed
	u.audit.ModifiedScanned = u.audit.ModifiedScanned || isMissed
}
