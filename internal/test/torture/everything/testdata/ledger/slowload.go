package ledger

import (
	"os"
	"time"
)

// PauseVariable is the environment variable with the name of a file. A node cannot load a stored state while that file exists.
const PauseVariable = "LEDGER_PAUSE"

// SlowLoad stands for a part of the state that takes long to load.
type SlowLoad struct{}

// MarshalText implements encoding.TextMarshaler.
func (SlowLoad) MarshalText() ([]byte, error) { return []byte("slow"), nil }

// UnmarshalText waits while the file of PauseVariable exists.
func (*SlowLoad) UnmarshalText([]byte) error {
	for {
		if _, err := os.Stat(os.Getenv(PauseVariable)); err != nil {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
}
