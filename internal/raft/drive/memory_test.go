package drive

import (
	"errors"
	"fmt"
	"testing"
)

// Earlier releases know only the code of a full disk, and take any new code for an unknown outcome.
func TestMemoryFullTravelsAsDiskFull(t *testing.T) {
	sent := fmt.Errorf("%w on node 2", ErrMemoryFull)
	if replyOf(sent) != replyOf(ErrDiskFull) {
		t.Errorf("the code is %d, want %d", replyOf(sent), replyOf(ErrDiskFull))
	}
	if got := leaderError(replyOf(sent), sent.Error()); !errors.Is(got, ErrMemoryFull) || got.Error() != sent.Error() {
		t.Errorf("received %v, want %v", got, sent)
	}
	if got := leaderError(replyOf(ErrDiskFull), ErrDiskFull.Error()); !errors.Is(got, ErrDiskFull) {
		t.Errorf("received %v, want %v", got, ErrDiskFull)
	}
}
