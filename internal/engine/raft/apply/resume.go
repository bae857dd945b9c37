package apply

import "github.com/connectraft/connect/internal/engine/rollout"

// From rollout.Format15 on, group 1 records the generation in which the WhileLeader function may
// run. A restore or recovery starts another generation, and so pauses the function.

// Resumed returns the recorded generation. It is empty in a cluster that was never restored.
func (s *State) Resumed() string { return s.resumed }

// Resume returns the system command that records a generation. It needs rollout.Format15.
func Resume(generation string) []byte { return append([]byte{systemResume}, generation...) }

// ActivateFormat15 replaces ActivateFormat in a restored or recovered cluster. If the command raises
// the level, it also records the generation, so that an upgrade does not pause a running function.
func ActivateFormat15(generation string) []byte {
	return append([]byte{systemFormat15}, generation...)
}

func (s *State) activateFormat15(generation string) {
	if s.format < rollout.Format15 {
		s.resumed = generation
		s.useFormat(rollout.Format15)
	}
}
