package statemachine_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

var firstLines = statemachine.Read("lines", func(lines []string, count int) ([]string, error) { return lines[:count], nil })

// linesQuery returns a function that reads count lines of 100 bytes, and returns the encoded response.
func linesQuery(t testing.TB, count int) func() []byte {
	lines := slices.Repeat([]string{strings.Repeat("x", 100)}, count)
	commands, err := statemachine.NewCommands(firstLines)
	if err != nil {
		t.Fatal(err)
	}
	request, _ := firstLines.With(count)
	return func() []byte {
		response, _ := commands.Query(lines, request.Command)
		return response
	}
}

func TestLaterReadsDoNotOverwriteResponses(t *testing.T) {
	counts := []int{1000, 1, 30_000, 2, 3}
	var responses [][]byte
	for _, count := range counts {
		responses = append(responses, linesQuery(t, count)())
	}
	for i, response := range responses {
		if lines, err := firstLines.DecodeResponse(response); err != nil || len(lines) != counts[i] {
			t.Errorf("response %d has %d lines, want %d: %v", i, len(lines), counts[i], err)
		}
	}
}

func BenchmarkReadResponse(b *testing.B) {
	for _, count := range []int{0, 1, 5000} {
		b.Run(fmt.Sprint(count, " lines"), func(b *testing.B) {
			query := linesQuery(b, count)
			b.ReportAllocs()
			for b.Loop() {
				query()
			}
		})
	}
}
