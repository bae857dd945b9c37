package system_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/connectraft/connect/internal/system/errcode"
)

func TestCodeSurvivesWrapping(t *testing.T) {
	err := fmt.Errorf("group 1: %w", errcode.LogCorrupted.Errorf("read: %w", io.EOF))
	if errcode.Of(err) != errcode.LogCorrupted || !errors.Is(err, io.EOF) || err.Error() != "group 1: read: EOF" {
		t.Errorf("got %q with code %q", err, errcode.Of(err))
	}
	if got := errcode.Of(errors.New("WRONGPASS")); got != errcode.Other {
		t.Errorf("Of(error without a code) = %q, want Other", got)
	}
}
