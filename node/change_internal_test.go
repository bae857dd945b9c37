package node

import (
	"strings"
	"testing"
)

// A caller that asks for something impossible is not told to ask again.
func TestRefusedChangeIsNotToBeRepeated(t *testing.T) {
	t.Parallel()
	for err, again := range map[error]bool{ErrNoLeader: true, ErrConflict: false,
		ErrInvalidChange: false} {
		e := &ChangeError{Err: err, Done: "node 1 is a voter"}
		if strings.Contains(e.Error(), "retry the same change") != again {
			t.Errorf("%v: %v", err, e)
		}
	}
}
