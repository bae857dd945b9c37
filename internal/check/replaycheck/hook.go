package replaycheck

import (
	"fmt"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/warnings"
	"github.com/connectraft/connect/statemachine"
)

const (
	// pendingBytesMax limits the outcomes that a group buffers between two flushes. Further entries are not recorded.
	pendingBytesMax = 1 << 20
	// fingerprintBytes is the length of the command prefix that a fingerprint covers.
	fingerprintBytes = 64
	// respForm takes the place of a response type in a RESP service.
	respForm = 1
	// firstIndex is the index of the first entry that a new group applies.
	firstIndex = 2
)

// changedResult is for the replays that cannot be stopped: restarts and accepted binaries.
var changedResult = warnings.ChangedReplay.New("a replay has changed the result of an acknowledged write: " +
	"a write is not deterministic, or another binary has acknowledged it")

// Hook records and checks the writes of one group. Only the apply stage may call its exported methods.
//
// Invariant: only completely applied entries are recorded. A panic or a mismatch therefore leaves an entry's record unchanged.
type Hook struct {
	// State computes the checksums of the state. It may be nil.
	State typed.Sampler

	recorder *Recorder
	group    uint64
	// enforces is set if a mismatch stops the group. Otherwise the new outcome replaces the recorded one.
	enforces bool
	// isRestart is set if the previous binary is this one, so that a mismatch shows nondeterminism.
	isRestart bool
	// replayEnd is the last index that was recorded before this process started.
	replayEnd uint64
	// previous is the checkpoint at the start.
	previous checkpoint

	// The following fields belong to the apply stage.

	// checkpoint is the latest one. Until hasPassed is set, it is the one that the replay must reproduce.
	checkpoint checkpoint
	// standing is that of this binary. The next checkpoint stores it.
	standing standing
	// recorded holds the entries from earlier processes that the replay has not reached yet.
	recorded []entry
	// index and clock are those of the last entry. index is 0 while the state is changing, and after that has failed.
	index uint64
	clock int64
	// isUsed is set once the state may differ from the constructor's. Until then, the constructor is free to change.
	isUsed bool
	// isApplying is set from BeforeApply to AfterApply.
	isApplying bool
	// hasPassed is set once the check of the replay has ended.
	hasPassed bool
	// changed is the record of the first entry with a changed result that was neither accepted nor rejected yet, or zero.
	changed entry
	// isReworded is set if another binary's result has changed only in its wording. mayStoreWording is set from
	// then until a checkpoint shows that the whole state is the same.
	isReworded, mayStoreWording bool
	// isWholeLog is set if the replay has started with the group's first entry.
	isWholeLog bool
	// added holds the fields that the previous binary lacked, before the first command of the replay. It is nil if there is
	// nothing to compare, and valid if hasAdded is set.
	added    value.AddedFields
	hasAdded bool
	// writes counts the writes of the current entry.
	writes int
	// isOpen is set until current is added to pending or skipped.
	isOpen bool

	// Recorder.mu guards the following fields.

	// hasReplayed is set once the group has applied replayEnd.
	hasReplayed bool
	// requestedAt is the applied index at the last request for a checkpoint.
	requestedAt uint64
	// awaitsCheckpoint is set if outcomes stay pending until a checkpoint covers them. After a crash, a binary that only rewords
	// them then passes. It is not set if checkpoints are so rare that many writes would remain unrecorded.
	awaitsCheckpoint bool

	mu sync.Mutex
	// current describes the entry that is being applied. Only the apply stage modifies it, and locks mu only to change index.
	current struct {
		index       uint64
		fingerprint uint32
		forms, sum  uint64 // checksums of the response types and of the responses; see entry.responses
		failed      []byte // see entry.failed
		expected    entry  // zero if the entry has no record

		withoutWording uint64 // see entry.withoutWording
	}
	// pending holds the encoded entries for the next flush. covered is its length up to the end of the last checkpoint.
	pending []byte
	covered int
	// savedAt is the start of the last checkpoint, and saveCost the estimated duration of the next.
	savedAt  time.Time
	saveCost time.Duration
}

// BeforeApply must precede each command.
func (h *Hook) BeforeApply() {
	h.index, h.isUsed, h.isApplying = 0, true, true
	if !h.enforces || h.hasPassed || h.hasAdded {
		return
	}

	h.added, h.hasAdded = nil, true
	if applied, _ := h.recorder.node.Applied(h.group); applied < h.previous.Index {
		h.added = h.addedFields()
	}
}

// BeforeRestore must precede each replacement of the state, which discards what the replay has changed.
func (h *Hook) BeforeRestore() {
	h.index, h.isUsed, h.changed = 0, true, entry{}
	h.isWholeLog, h.hasAdded = false, false
}

// AfterApply records the outcome of a command. If it returns an error, the group must stop without storing its state.
func (h *Hook) AfterApply(meta statemachine.Meta, command, response []byte) error {
	h.isApplying = false
	h.standing.IsUnused = h.standing.IsUnused && meta.Index <= h.replayEnd
	isRESP, isTransaction := h.recorder.Forms == nil, txn.Is(command)
	if !isRESP && !isTransaction && !typed.Is(command) {
		return nil // ticks have no outcome
	}
	if meta.Index != h.current.index {
		if group := h.recorder.rejectedBy.Load(); group != 0 && h.enforces { // a rollback would change what this binary acknowledges
			return h.reject("", meta.Index, fmt.Sprintf("this binary has failed the replay check of group %d", group))
		}
		h.startEntry(meta, command)
	}
	if isRESP {
		h.observeResult(respForm, response)
		return nil
	}
	if isTransaction {
		return h.observeTransaction(command, response)
	}

	failed := contract.IsError(response)
	name, _, _ := typed.Split(command) // the state machine has just parsed it
	if form := h.recorder.Forms[string(name)]; form != 0 && !failed {
		h.observeResult(form, response)
	}
	if !h.observe(failed) {
		return h.mismatch(nameOf(command), failed)
	}
	return nil
}

// AfterEntry implements contract.ReplayChecker.
func (h *Hook) AfterEntry(index uint64, clock int64) error {
	if h.isOpen {
		h.finishEntry()
	}
	h.index, h.clock = index, clock
	if h.hasPassed {
		return nil
	}

	h.isWholeLog = h.isWholeLog || index <= firstIndex
	if err := h.checkReplay(); err != nil || index < h.replayEnd {
		return err
	}

	h.hasPassed, h.recorded = true, nil
	if h.isReworded {
		h.checkpoint.ResultsAfter = index
	}
	if h.mayStoreWording {
		h.recorder.Warnings.Add(warnings.Reworded(), "group", h.group)
	}
	if h.checkpoint.Rejected == h.recorder.program {
		h.checkpoint.Rejected = 0
	}
	if h.replayEnd > 0 {
		h.saveCheckpoint(periodicBudget) // now, because the next entry may panic
	}
	return nil
}

// CheckEnd implements contract.ReplayChecker.
func (h *Hook) CheckEnd() uint64 {
	if !h.enforces {
		return 0
	}
	return h.replayEnd
}

// startEntry looks up the record of an entry.
//
// An index alone does not identify an entry, because a restore, a recovery or a WAL reset can start another history. The record is
// used only if the entry also has the same fingerprint, which covers its time in nanoseconds and its first write.
func (h *Hook) startEntry(meta statemachine.Meta, command []byte) {
	fingerprint := uint32(value.Mix(uint64(meta.Time.UnixNano()), value.BytesSum(command[:min(len(command), fingerprintBytes)])))
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &h.current
	c.index, c.fingerprint, c.failed, c.expected = meta.Index, fingerprint, c.failed[:0], entry{}
	c.forms, c.sum, c.withoutWording = 0, 0, 0
	h.writes, h.isOpen = 0, true
	for ; len(h.recorded) > 0 && h.recorded[0].index <= c.index; h.recorded = h.recorded[1:] {
		if e := h.recorded[0]; e.index == c.index && e.fingerprint == fingerprint {
			c.expected = e
		}
	}
}

// finishEntry compares the responses of the current entry with the record. It then adds the entry to pending, unless the file
// already has the same outcomes.
func (h *Hook) finishEntry() {
	c := &h.current
	e := entry{index: c.index, fingerprint: c.fingerprint, failed: string(c.failed),
		responses: uint32(c.forms<<16 | c.sum&0xffff), withoutWording: max(1, uint16(c.withoutWording))}
	h.compareResponses(e, c.expected)

	isReproduced := e.responses != 0 && e.responses == c.expected.responses
	if h.enforces && !isReproduced && c.index <= h.recorder.logsAtStart[h.group].Last {
		e.responses = 0 // clients received those of another binary
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	isRecorded := c.expected.index != 0 && c.expected.failed == e.failed
	completesRecord := isReproduced && c.expected.withoutWording == 0 // of release 0.14
	if (!isRecorded || completesRecord) && len(h.pending) < pendingBytesMax {
		h.pending = appendEntry(h.pending, e)
	}
	h.isOpen = false
}

// compareResponses notes how the responses of an entry differ from its record. checkReplay judges that later.
func (h *Hook) compareResponses(e, recorded entry) {
	hasSameForms := recorded.responses != 0 && recorded.responses>>16 == e.responses>>16
	switch {
	case !hasSameForms, e.index <= h.checkpoint.ResultsAfter, e.responses == recorded.responses:
	case e.withoutWording == recorded.withoutWording && !h.isRestart:
		h.isReworded, h.mayStoreWording = true, true
	case h.changed.index == 0:
		h.changed = recorded
	}
}

// observeResult adds a response to the checksums of the current entry.
func (h *Hook) observeResult(form uint64, response []byte) {
	c := &h.current
	c.forms, c.sum = value.Mix(c.forms, form), value.Mix(c.sum, typed.ResponseChecksum(response))
	c.withoutWording = value.Mix(c.withoutWording, typed.ChecksumWithoutWording(response))
}

// observe records the outcome of the next write, and reports whether it is consistent with the record.
func (h *Hook) observe(failed bool) bool {
	c, n := &h.current, h.writes
	h.writes++
	if failed {
		for len(c.failed) <= n/8 {
			c.failed = append(c.failed, 0)
		}
		c.failed[n/8] |= 1 << (n % 8)
	}
	return c.expected.index == 0 || c.expected.hasFailed(n) == failed
}

// observeTransaction records one outcome for the transaction, which fails if a watched key has changed, and one for each write in it.
func (h *Hook) observeTransaction(command, response []byte) error {
	results, wasApplied, _ := txn.ParseResponses(response) // the state machine has just encoded it
	if !h.observe(!wasApplied) {
		if err := h.mismatch("exec", !wasApplied); err != nil {
			return err
		}
	}
	for i, result := range results {
		switch failed := contract.IsError(result.Bytes); {
		case result.Outcome == txn.TooLarge:
			// The response was dropped, so the outcome is unknown. Neither record this entry nor check the rest of it.
			h.isOpen, h.current.expected = false, entry{}
		case result.Outcome == txn.Written && !h.observe(failed):
			transaction, _ := txn.Parse(command) // the state machine has just parsed it
			if err := h.mismatch(nameOf(transaction.Parts[i].Command), failed); err != nil {
				return err
			}
		}
	}
	return nil
}

// mismatch returns the error that stops the group. If the binary is accepted, it warns and returns nil.
func (h *Hook) mismatch(command string, failed bool) error {
	change := "this write originally failed, but succeeds with this binary"
	if failed {
		change = "this write originally succeeded, but fails with this binary"
	}
	if h.enforces {
		return h.reject(command, h.current.index, change)
	}
	h.recorder.Warnings.Add(changedResult, "group", h.group, "command", command, "index", h.current.index, "detail", change)
	return nil
}

// reject returns the error that stops the group. The other groups that are new to this binary stop at their next write.
func (h *Hook) reject(command string, index uint64, change string) error {
	h.recorder.rejectedBy.CompareAndSwap(0, h.group)
	h.checkpoint.Rejected = h.recorder.program
	h.appendCheckpoint(time.Now())

	message := change + "; the data is intact: " + h.recorder.advice(&h.previous)
	return &applyerror.Reason{Cause: applyerror.Changed, Command: command, Index: index, Message: message}
}

func nameOf(command []byte) string {
	name, _, _ := typed.Split(command) // the state machine has just parsed it
	return string(name)
}

// isChecking reports whether the group has recorded outcomes that this binary has yet to reproduce. The caller holds Recorder.mu.
func (h *Hook) isChecking() bool { return h.enforces && h.replayEnd > 0 && !h.hasReplayed }

// hasStarted reports whether the group is known to have applied an entry.
func (h *Hook) hasStarted() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hasReplayed || h.current.index != 0
}

// drain appends a frame to dst if the group has new outcomes or has just completed its replay.
func (h *Hook) drain(dst []byte) []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	applied, _ := h.recorder.node.Applied(h.group)
	justReplayed := !h.hasReplayed && applied >= max(1, h.replayEnd)
	h.hasReplayed = h.hasReplayed || justReplayed
	entries := h.pending
	if h.awaitsCheckpoint {
		entries = entries[:h.covered]
	}
	if len(entries) == 0 && !justReplayed {
		return dst
	}

	// Every frame repeats the binary, so that the loss of earlier frames cannot make a restart look like an upgrade.
	var binaryID uint64
	if h.hasReplayed {
		binaryID = h.recorder.program
	}
	h.pending, h.covered = append([]byte(nil), h.pending[len(entries):]...), 0
	return appendFrame(dst, h.group, binaryID, entries)
}
