package errcode

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestCodeSurvivesWrapping(t *testing.T) {
	err := fmt.Errorf("group 1: %w", LogCorrupted.Errorf("read: %w", io.EOF))
	if Of(err) != LogCorrupted || !errors.Is(err, io.EOF) || err.Error() != "group 1: read: EOF" {
		t.Errorf("got %q with code %q", err, Of(err))
	}
	if got := Of(errors.New("WRONGPASS")); got != Other {
		t.Errorf("Of(error without a code) = %q, want Other", got)
	}
}
