package smtest_test

import (
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// padded puts a word into the middle of a text that is longer than any value in a report.
func padded(word string) string {
	padding := strings.Repeat("ä", 1200)
	return padding + word + padding
}

// banner is a state whose snapshot omits the text.
type banner struct {
	Posts int
	text  string
}

func (b *banner) Apply(statemachine.Meta, uint8) (string, error) {
	b.Posts, b.text = b.Posts+1, "POSTED"
	return "", nil
}

func (b *banner) Query(uint8) (string, error) { return padded(b.text), nil }
func (b *banner) Snapshot(w io.Writer) error  { return json.NewEncoder(w).Encode(b) }
func (b *banner) Restore(r io.Reader) error   { return json.NewDecoder(r).Decode(b) }

func TestReportsShowTheDifferenceBetweenLongValues(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.OneProcess(t)
	both := []string{"äHEADSä", "äTAILSä", "…ä", "ä…"}
	toss := func() string { return padded([]string{"HEADS", "TAILS"}[rand.IntN(2)]) }

	for name, write := range map[string]func(*desk, meta, order) (string, error){
		"responses": func(*desk, meta, order) (string, error) { return toss(), nil },
		"fields":    func(d *desk, _ meta, _ order) (string, error) { d.Last = toss(); return "", nil },
	} {
		t.Run(name, func(t *testing.T) {
			r := &recorder{TB: t}
			smtest.Check(r, newDesk, drawOrders(statemachine.Write("do", write)))
			wantFailure(t, r, both...)
		})
	}
	t.Run("reads", func(t *testing.T) {
		r := &recorder{TB: t}
		smtest.Check(r, newLoans, drawFrom(lend, ask(func(*loans, string) string { return toss() })))
		wantFailure(t, r, both...)
	})
	t.Run("restored state", func(t *testing.T) {
		newBanner := func() *banner { return new(banner) }
		apply, _ := statemachine.Methods(newBanner)
		r := &recorder{TB: t}
		smtest.Check(r, newBanner, func(*rand.Rand) (statemachine.Request, error) { return apply.With(1) })
		wantFailure(t, r, "a restart loses state", "äPOSTEDä")
	})
}

func TestTableListsNoReasonsThatLookEqual(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.OneProcess(t)
	reasons := []string{padded("A"), padded("B"), "too late"}
	reject := statemachine.Write("reject", func(_ *desk, _ meta, n int) (string, error) { return "", errors.New(reasons[n]) })

	r := &recorder{TB: t}
	smtest.Check(r, newDesk, func(rng *rand.Rand) (statemachine.Request, error) { return reject.With(rng.IntN(len(reasons))) })
	if strings.Count(r.log, `"ERR ää`) != 1 || !strings.Contains(r.log, `"ERR too late"`) {
		t.Errorf("want one entry for the long reasons and one for the short one, got:\n%s", r.log)
	}
}

func TestHistoryShowsTheChangeAndNotAnAddedField(t *testing.T) {
	t.Chdir(t.TempDir())
	type row struct{ Text string }
	type extendedRow struct{ Text, Added string }
	first := respondWith([]row{{padded("")}, {padded("OLD")}})
	draw := func(*rand.Rand) (statemachine.Request, error) { return first.With(0) }
	wantHistory(t, account(first), draw, "Commit the file")

	second := respondWith([]extendedRow{{Text: padded("")}, {Text: padded("NEW")}})
	wantHistory(t, account(second), draw, "äOLDä", "äNEWä")
}
