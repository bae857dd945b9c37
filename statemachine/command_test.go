package statemachine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/statemachine"
)

type seats struct {
	Held map[string]hold
}

type hold struct {
	Who   string
	Until time.Time
}

type reserveArgs struct {
	Seat, Who string
	For       time.Duration
}

func (a reserveArgs) Validate() error {
	if a.For <= 0 {
		return errTooShort
	}
	return nil
}

var (
	errTaken    = statemachine.NewError("TAKEN", "somebody else holds the seat")
	errTooShort = statemachine.NewError("SHORT", "a seat is held for some time")
)

func newSeats() *seats { return &seats{Held: map[string]hold{}} }

func (s *seats) reserve(m statemachine.Meta, a reserveArgs) (hold, error) {
	if h, ok := s.Held[a.Seat]; ok && h.Who != a.Who {
		return h, errTaken
	}
	s.Held[a.Seat] = hold{a.Who, m.Time.Add(a.For)}
	return s.Held[a.Seat], nil
}

func (s *seats) holder(seat string) (hold, error) { return s.Held[seat], nil }

func (s *seats) NextWake() (next time.Time) {
	for _, h := range s.Held {
		if next.IsZero() || h.Until.Before(next) {
			next = h.Until
		}
	}
	return next
}

func (s *seats) Wake(m statemachine.Meta) {
	for seat, h := range s.Held {
		if !h.Until.After(m.Time) {
			delete(s.Held, seat)
		}
	}
}

var (
	reserve = statemachine.Write("reserve", (*seats).reserve)
	holder  = statemachine.Read("holder", (*seats).holder)
)

// local applies requests to a machine, without a cluster.
type local struct {
	machine statemachine.Machine
	meta    statemachine.Meta
}

func (l *local) Call(_ context.Context, r statemachine.Request) ([]byte, error) {
	if r.IsRead {
		return l.machine.Query(r.Command)
	}
	l.meta.Index++
	return l.machine.Apply(l.meta, r.Command)
}

func open(t *testing.T) *local {
	t.Helper()
	m, err := statemachine.NewMachine(newSeats, reserve, holder)
	if err != nil {
		t.Fatal(err)
	}
	return &local{m, statemachine.Meta{Time: time.Unix(1000, 0).UTC()}}
}

// TestTypedCommands checks that typed calls return typed results, and errors that match with errors.Is.
func TestTypedCommands(t *testing.T) {
	l, ctx := open(t), t.Context()
	want := hold{"ann", time.Unix(1060, 0).UTC()}
	if h, err := reserve.Call(ctx, l, reserveArgs{"1A", "ann", time.Minute}); err != nil || h != want {
		t.Errorf("got %v, %v, want %v", h, err, want)
	}
	h, err := reserve.Call(ctx, l, reserveArgs{"1A", "bob", time.Minute})
	if !errors.Is(err, errTaken) || errors.Is(err, errTooShort) || err.Error() != errTaken.Error() || h != want {
		t.Errorf("got %v, %v, want %v and %v", h, err, want, errTaken)
	}
	if _, err := reserve.Call(ctx, l, reserveArgs{Seat: "1A"}); !errors.Is(err, errTooShort) {
		t.Errorf("got %v, want %v", err, errTooShort)
	}
	if h, err := holder.Call(ctx, l, "1A"); err != nil || h != want {
		t.Errorf("got %v, %v, want %v", h, err, want)
	}
}

// TestWake checks that a lease expires before the first command at or after its deadline, and not earlier.
func TestWake(t *testing.T) {
	l, ctx := open(t), t.Context()
	if _, err := reserve.Call(ctx, l, reserveArgs{"1A", "ann", time.Minute}); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		after time.Duration
		want  error
	}{{time.Minute - 1, errTaken}, {1, nil}} {
		l.meta.Time = l.meta.Time.Add(step.after)
		if _, err := reserve.Call(ctx, l, reserveArgs{"1A", "bob", time.Minute}); !errors.Is(err, step.want) {
			t.Errorf("after %v: %v, want %v", step.after, err, step.want)
		}
	}
}

// alwaysOverdue alternates between two wake times that are both in the past.
type alwaysOverdue struct{ Calls int }

func (r *alwaysOverdue) NextWake() time.Time    { return time.Unix(int64(100+r.Calls%2), 0) }
func (r *alwaysOverdue) Wake(statemachine.Meta) { r.Calls++ }

// TestWakeLoopTerminates checks that Apply returns even if NextWake never returns a future time.
func TestWakeLoopTerminates(t *testing.T) {
	calls := statemachine.Read("calls", func(r *alwaysOverdue, _ struct{}) (int, error) { return r.Calls, nil })
	touch := statemachine.Write("touch", func(r *alwaysOverdue, _ statemachine.Meta, _ struct{}) (int, error) { return r.Calls, nil })
	m, err := statemachine.NewMachine(func() *alwaysOverdue { return new(alwaysOverdue) }, calls, touch)
	if err != nil {
		t.Fatal(err)
	}
	l := &local{m, statemachine.Meta{Time: time.Unix(1000, 0)}}
	if n, err := touch.Call(t.Context(), l, struct{}{}); err != nil || n != 2 {
		t.Errorf("%d calls, %v, want 2", n, err)
	}
}

// TestRestoreReplacesState snapshots a state without its own Snapshot method, and restores it into a nonempty machine.
func TestRestoreReplacesState(t *testing.T) {
	l, used, ctx := open(t), open(t), t.Context()
	for _, at := range []struct {
		*local
		seat string
	}{{l, "1A"}, {used, "2B"}} {
		if _, err := reserve.Call(ctx, at, reserveArgs{at.seat, "ann", time.Minute}); err != nil {
			t.Fatal(err)
		}
	}
	var snapshot, again bytes.Buffer
	if err := l.machine.Snapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	written := bytes.Clone(snapshot.Bytes())
	if err := used.machine.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	if err := used.machine.Snapshot(&again); err != nil || !bytes.Equal(written, again.Bytes()) {
		t.Errorf("got %x, %v, want %x", again.Bytes(), err, written)
	}
	if h, err := holder.Call(ctx, used, "2B"); err != nil || h != (hold{}) {
		t.Errorf("the old entry survived the restore: %v, %v", h, err)
	}
}

// deadlines requires Until to contain First. A partially restored value violates that, so its NextWake panics.
type deadlines struct {
	First string
	Until map[string]*time.Time
}

func (s *deadlines) NextWake() (next time.Time) {
	if s.First != "" {
		next = *s.Until[s.First]
	}
	return next
}

func (s *deadlines) Wake(statemachine.Meta) {}

// Calling NextWake after a failed Restore would hide the error behind a panic.
func TestFailedRestoreDoesNotCallNextWake(t *testing.T) {
	first := statemachine.Read("first", func(s *deadlines, _ struct{}) (string, error) { return s.First, nil })
	m, err := statemachine.NewMachine(func() *deadlines { return new(deadlines) }, first)
	if err != nil {
		t.Fatal(err)
	}
	newer := []byte("\x01\x82\x61a\x61b") // the second field is a string
	if err := m.Restore(bytes.NewReader(newer)); err == nil || !strings.Contains(err.Error(), "run the version that wrote it") {
		t.Errorf("Restore = %v, want an incompatible version error", err)
	}
}

// TestRestoreUnknownEnumValue restores a value that only a newer version can decode.
func TestRestoreUnknownEnumValue(t *testing.T) {
	type wall struct{ Color color }
	show := statemachine.Read("show", func(w *wall, _ struct{}) (color, error) { return w.Color, nil })
	m, err := statemachine.NewMachine(func() *wall { return new(wall) }, show)
	if err != nil {
		t.Fatal(err)
	}
	err = m.Restore(strings.NewReader("\x01\x81\x67color 2"))
	if errcode.Of(err) != errcode.IncompatibleBinary || !strings.Contains(err.Error(), "run the version that wrote it") ||
		!strings.Contains(err.Error(), "unknown color") {
		t.Errorf("Restore = %v, want an incompatible version error with its cause", err)
	}
}

type hidden struct{ count int }

// TestNewMachineRejectsInvalidServices checks that invalid declarations fail before any command is applied.
func TestNewMachineRejectsInvalidServices(t *testing.T) {
	count := statemachine.Read("count", func(h *hidden, _ struct{}) (int, error) { return h.count, nil })
	shout := statemachine.Read("SHOUT", func(*seats, func()) (error, error) { return nil, nil })
	byPointer := statemachine.Read("by", func(*seats, *reserveArgs) (int, error) { return 0, nil })
	var later func(*seats, statemachine.Meta, string) (int, error) // still nil when the command is declared
	early := statemachine.Write("early", later)
	for _, test := range []struct {
		make func() (statemachine.Machine, error)
		want []string
	}{
		{func() (statemachine.Machine, error) {
			return statemachine.NewMachine(func() *hidden { return new(hidden) }, count)
		}, []string{"hidden.count: an unexported field cannot be stored"}},
		{func() (statemachine.Machine, error) { return statemachine.NewMachine(newSeats, holder, holder) },
			[]string{"command holder is declared twice"}},
		{func() (statemachine.Machine, error) { return statemachine.NewMachine(newSeats, byPointer) },
			[]string{"arguments cannot be a pointer"}},
		{func() (statemachine.Machine, error) { return statemachine.NewMachine(newSeats, early) },
			[]string{"command early was declared with a nil function"}},
		{func() (statemachine.Machine, error) {
			return statemachine.NewMachine(func() *seats { return nil }, holder)
		},
			[]string{"the initial state is a nil *statemachine_test.seats"}},
		{func() (statemachine.Machine, error) { return statemachine.NewMachine(newSeats) },
			[]string{"at least one command"}},
		{func() (statemachine.Machine, error) { return statemachine.NewMachine(newSeats, shout) },
			[]string{`name "SHOUT": want`, "func(): a func() cannot be stored", "error: a error cannot be stored"}},
	} {
		_, err := test.make()
		for _, want := range test.want {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("NewMachine = %v, want %q", err, want)
			}
		}
	}
}

// An unknown write stops the machine, because skipping it would make replicas diverge. An unknown read does not.
func TestUnknownCommands(t *testing.T) {
	older, err := statemachine.NewMachine(newSeats, holder)
	if err != nil {
		t.Fatal(err)
	}
	request, err := reserve.With(reserveArgs{"1A", "ann", time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := older.Apply(statemachine.Meta{Index: 7}, request.Command); err == nil ||
		!strings.Contains(err.Error(), `command "reserve" at index 7`) {
		t.Errorf("Apply = %v, want an error that names the command", err)
	}
	if response, err := older.Query(request.Command); err != nil {
		t.Errorf("a read has stopped the machine: %v", err)
	} else if _, err := reserve.DecodeResponse(response); err == nil {
		t.Error("an unknown read succeeded")
	}
}

// tree is a response that can be nested too deeply. panickingArgs has a Validate method that can panic.
type (
	tree          struct{ Next *tree }
	panickingArgs struct{ Level *int }
)

func (p panickingArgs) Validate() error {
	if *p.Level < 0 {
		return errTooShort
	}
	return nil
}

// A response that cannot be encoded is an error for its caller, and does not stop the machine.
func TestUnencodableResponse(t *testing.T) {
	deep := func(n int) (top *tree, _ error) {
		for range n {
			top = &tree{top}
		}
		return top, nil
	}
	grow := statemachine.Write("grow", func(_ *seats, _ statemachine.Meta, n int) (*tree, error) { return deep(n) })
	show := statemachine.Read("show", func(_ *seats, n int) (*tree, error) { return deep(n) })
	m, err := statemachine.NewMachine(newSeats, grow, show)
	if err != nil {
		t.Fatal(err)
	}
	l := &local{machine: m}
	for _, c := range []*statemachine.Command[*seats, int, *tree]{grow, show} {
		if top, err := c.Call(t.Context(), l, 10); err != nil || top == nil {
			t.Errorf("%v, %v", top, err)
		}
		_, err := c.Call(t.Context(), l, 10_000)
		if _, ok := errors.AsType[*statemachine.Error](err); !ok || !strings.Contains(err.Error(), "nested deeper") {
			t.Errorf("Call = %v, want a service error about nesting", err)
		}
	}
}

// grade has a MarshalText method that panics for unknown values.
type grade int

func (g grade) MarshalText() ([]byte, error) { return []byte([]string{"low", "high"}[g]), nil }

func (g *grade) UnmarshalText([]byte) error { return nil }

// A panic while a response is marshaled does not stop the machine either.
func TestResponseMarshalPanics(t *testing.T) {
	rate := statemachine.Write("rate", func(_ *seats, _ statemachine.Meta, n int) (grade, error) { return grade(n), nil })
	m, err := statemachine.NewMachine(newSeats, rate)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := rate.Call(t.Context(), &local{machine: m}, 2); err == nil || !strings.Contains(err.Error(), "was carried out") {
		t.Errorf("Call = %v, want an error stating that the write was applied", err)
	}
}

// color marshals any value, but unmarshals only known ones.
type color int

func (c color) MarshalText() ([]byte, error) { return fmt.Appendf(nil, "color %d", int(c)), nil }

func (c *color) UnmarshalText(text []byte) error {
	if string(text) != "color 1" {
		return errors.New("unknown color")
	}
	*c = 1
	return nil
}

// Arguments that cannot be decoded are rejected up front. In the log, they would stop the machine on every node.
func TestUndecodableArgumentsAreRejected(t *testing.T) {
	paint := statemachine.Write("paint", func(*seats, statemachine.Meta, []color) (int, error) { return 0, nil })
	if _, err := paint.With([]color{1}); err != nil {
		t.Error(err)
	}
	if _, err := paint.With([]color{1, 2}); err == nil || !strings.Contains(err.Error(), "unknown color") {
		t.Errorf("With = %v, want an unknown color error", err)
	}
}

// A panic in Validate rejects the request, and does not crash the process.
func TestValidatePanics(t *testing.T) {
	d := typed.DeclarationOf(statemachine.Write("pick", func(*seats, statemachine.Meta, panickingArgs) (int, error) { return 0, nil }))
	_, err := d.EncodeRESP(nil, typed.Identity{})
	for _, err := range []error{err, d.Check([]byte{0x80})} {
		if err == nil || !strings.Contains(err.Error(), "panicked while decoding or validating the arguments of 'pick'") {
			t.Errorf("got %v, want an error that reports the panic", err)
		}
	}
}
