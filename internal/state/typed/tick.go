package typed

import "github.com/connectraft/connect/internal/engine/firstbyte"

// A tick is a command that only advances the state machine's time. Its first byte is unique among commands, and an ordinary tick
// consists of only that byte.
const (
	tickFormat   = firstbyte.Tick
	tickSuspends = 1
	tickCleans   = 2
	tickPauses   = 3
)

// Tick returns a new tick.
func Tick() []byte { return []byte{tickFormat} }

// SuspendingTick returns a tick after which no timer fires until the next ordinary tick.
func SuspendingTick() []byte { return []byte{tickFormat, tickSuspends} }

// CleanupTick returns a tick that runs only the cleanups of feeds, and no code of the service.
func CleanupTick() []byte { return []byte{tickFormat, tickCleans} }

// IndexPausingTick returns a tick that fires timers, but after which no index is built until the next ordinary tick. It is only for
// services with indexes.
func IndexPausingTick() []byte { return []byte{tickFormat, tickPauses} }

// IsTick reports whether a command is a tick of any kind.
func IsTick(command []byte) bool {
	isOrdinary := len(command) == 1 && command[0] == tickFormat
	return isOrdinary || IsSuspendingTick(command) || IsCleanupTick(command) || IsIndexPausingTick(command)
}

// IsIndexPausingTick reports whether a command is an [IndexPausingTick].
func IsIndexPausingTick(command []byte) bool {
	return len(command) == 2 && command[0] == tickFormat && command[1] == tickPauses
}

// IsSuspendingTick reports whether a command is a [SuspendingTick].
func IsSuspendingTick(command []byte) bool {
	return len(command) == 2 && command[0] == tickFormat && command[1] == tickSuspends
}

// IsCleanupTick reports whether a command is a [CleanupTick].
func IsCleanupTick(command []byte) bool {
	return len(command) == 2 && command[0] == tickFormat && command[1] == tickCleans
}
