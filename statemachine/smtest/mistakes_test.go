package smtest_test

import (
	crand "crypto/rand"
	"errors"
	"fmt"
	"io"
	oldrand "math/rand"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// desk is a state for which each test supplies a buggy write.
type desk struct {
	Holds  statemachine.Map[string, hold]
	Counts map[string]int
	Shared map[string]*hold
	List   []string
	Last   string
	Share  float64
}

type hold struct {
	Who   string
	Until time.Time
}

type order struct {
	Key, Who string
	Count    int
	Limit    *int
}

type meta = statemachine.Meta

func newDesk() *desk { return &desk{Counts: map[string]int{}, Shared: map[string]*hold{}} }

func drawOrders[R any](command *statemachine.Command[*desk, order, R]) smtest.Draw {
	return func(r *rand.Rand) (statemachine.Request, error) {
		return command.With(order{Key: string(rune('a' + r.IntN(3))), Who: string(rune('x' + r.IntN(3))), Count: r.IntN(100), Limit: new(5)})
	}
}

var (
	errNo      = statemachine.NewError("NO", "not now")
	seeded     = oldrand.New(oldrand.NewSource(1))
	known      = map[string]bool{}
	nextID     int
	instanceID = crand.Text()
	bootID     string
	theDesk    = newDesk()
	defaults   = map[string]int{}
)

func init() { bootID = crand.Text() }

func (d desk) setInCopy(_ meta, a order) (bool, error) {
	d.Counts[a.Key]++
	d.Holds.Set(a.Key, hold{Who: a.Who})
	return true, nil
}

func TestMistakesInWrites(t *testing.T) {
	fulltest.Only(t)
	const here = "at mistakes_test.go:"
	clear(known)
	for name, c := range map[string]struct {
		write   func(*desk, meta, order) (bool, error)
		want    []string
		warning string
	}{
		"none": {write: func(d *desk, m meta, _ order) (bool, error) { d.Last = m.Time.String(); return true, nil }},
		"clock only for a metric": {write: func(d *desk, _ meta, a order) (bool, error) {
			defer func(start time.Time) { _, _ = fmt.Fprint(io.Discard, time.Since(start)) }(time.Now())
			d.Counts[a.Key]++
			return true, nil
		}},
		"clock in a comparison": {write: func(d *desk, m meta, a order) (bool, error) {
			if h := d.Holds.At(a.Key); h.Who != a.Who && time.Now().Before(h.Until) {
				return false, errNo
			}
			d.Holds.Set(a.Key, hold{a.Who, m.Time.Add(time.Second)})
			return true, nil
		}, want: []string{`do {"key":`, "NO not now", "cause is the clock", "(time.Now " + here, "meta.Time"}},
		"clock in a window": {write: func(d *desk, m meta, _ order) (bool, error) {
			age := time.Since(m.Time)
			return age > time.Minute && age < time.Hour, nil
		}, want: []string{"cause is the clock", "(time.Since " + here}},
		"clock in the state": {write: func(d *desk, _ meta, a order) (bool, error) {
			d.Holds.Set(a.Key, hold{a.Who, time.Now()})
			return true, nil
		}, want: []string{"after command 1, do", `"].Until is`, "cause is the clock"}},
		"zone": {write: func(d *desk, m meta, _ order) (bool, error) {
			d.Last = time.Unix(m.Time.Unix(), 0).Format(time.DateTime)
			return true, nil
		}, want: []string{"another time zone", "after command 1, do", "(time.Unix " + here, ".UTC()"}},
		"random":        {write: func(*desk, meta, order) (bool, error) { return rand.IntN(500) == 0, nil }, want: []string{"(rand.IntN " + here}},
		"crypto/rand":   {write: func(d *desk, _ meta, _ order) (bool, error) { d.Last = crand.Text(); return true, nil }, want: []string{"(crand.Text " + here}},
		"seeded source": {write: func(*desk, meta, order) (bool, error) { return seeded.Intn(2) == 0, nil }, want: []string{"cause is a random number"}},
		"rare tie in a map": {write: func(d *desk, _ meta, a order) (bool, error) {
			if a.Count == 0 && a.Key == "a" {
				for who := range map[string]bool{"x": true, "y": true} {
					return who == "x", nil
				}
			}
			return true, nil
		}, want: []string{`"count":0`, "the order of a Go map"}},
		"counter": {write: func(d *desk, _ meta, a order) (bool, error) { nextID++; d.Counts[a.Key] = nextID; return true, nil },
			want: []string{"cause is a package-level variable (nextID " + here}},
		"package-level set": {write: func(_ *desk, _ meta, a order) (bool, error) {
			defer func() { known[a.Key] = true }()
			return known[a.Key], nil
		}, want: []string{"cause is a package-level variable (known " + here}},
		"random initializer": {write: func(d *desk, _ meta, _ order) (bool, error) { d.Last = instanceID; return true, nil },
			want: []string{"another process", "state.Last", "(crand.Text " + here}},
		"variable from init": {write: func(d *desk, _ meta, _ order) (bool, error) { d.Last = bootID; return true, nil },
			want: []string{"another process", "(crand.Text " + here}},
		"pid": {write: func(d *desk, _ meta, a order) (bool, error) { d.Counts[a.Key] = os.Getpid(); return true, nil },
			want: []string{"another process", "(os.Getpid " + here}},
		"host": {write: func(d *desk, _ meta, _ order) (bool, error) { d.Last, _ = os.Hostname(); return true, nil },
			want: []string{"(os.Hostname " + here}},
		"environment": {write: func(*desk, meta, order) (bool, error) { return os.Getenv("SMTEST_DISCOUNT") == "", nil },
			want: []string{"another process", "$SMTEST_DISCOUNT " + here}},
		"address": {write: func(d *desk, _ meta, _ order) (bool, error) { d.Last = fmt.Sprintf("%p", d); return true, nil },
			want: []string{"the address of a pointer (%p " + here}},
		"select": {write: func(*desk, meta, order) (bool, error) {
			ready := make(chan bool)
			close(ready)
			select {
			case <-ready:
				return true, nil
			case <-ready:
				return false, nil
			}
		}, want: []string{"(select " + here}},
		"panic": {write: func(d *desk, _ meta, a order) (bool, error) { return d.List[a.Count] == "", nil },
			want: []string{"failed on command 1, do", outOfRangeText, here, "Validate"}},
		"nil argument": {write: func(d *desk, _ meta, a order) (bool, error) { d.Counts[a.Key] += *a.Limit; return true, nil },
			want: []string{`"limit":null`, nilPointerText, here, "Validate"}},
		"negative count": {write: func(d *desk, _ meta, a order) (bool, error) { d.Last = strings.Repeat("x", a.Count); return true, nil },
			want: []string{`"count":-1`, "called by mistakes_test.go:"}},
		"value receiver": {write: (*desk).setInCopy, want: []string{"value receiver", "setInCopy", "declare it on *desk"}},
		"copy of an element": {write: func(d *desk, _ meta, a order) (bool, error) {
			h := d.Holds.At(a.Key)
			h.Who = a.Who
			return h.Who != "", nil
		}, warning: "never changed the state.\nThe write may be modifying a copy of an element"},
		"always rejected": {write: func(*desk, meta, order) (bool, error) { return false, errNo },
			want: []string{"do (mistakes_test.go:", "never applied", `20000 "NO not now"`, "Earlier", `Exempt(t, "do")`}},
		"error after a change": {write: func(d *desk, _ meta, a order) (bool, error) {
			if d.Counts[a.Key] += a.Count; a.Count > 50 {
				return false, errNo
			}
			return true, nil
		}, warning: `changes the state and then returns the error NO (new vs. old value): state.Counts["`},
		"index as id": {write: func(d *desk, m meta, a order) (bool, error) {
			d.Counts[fmt.Sprint(m.Index)] = a.Count
			return true, nil
		},
			warning: "the same meta.Index"},
		"NaN": {write: func(d *desk, _ meta, _ order) (bool, error) { d.Share /= float64(len(d.List)); return true, nil },
			warning: "state.Share is NaN after command 1"},
	} {
		t.Run(name, func(t *testing.T) {
			if !slices.Contains([]string{"clock in a window", "random", "rare tie in a map", "always rejected"}, name) {
				t.Setenv("CONNECT_SEED", "1") // the others need all seeds
			}
			if c.warning != "" {
				t.Setenv("CONNECT_ADVICE", "") // the default, which CI overrides
			}
			r := &recorder{TB: t}
			smtest.Check(r, newDesk, drawOrders(statemachine.Write("do", c.write)))
			wantFailure(t, r, c.want...)
			if c.want == nil && (!strings.Contains(r.log, c.warning) || strings.Contains(r.log, "warning") != (c.warning != "")) {
				t.Errorf("the log lacks the warning %q, or has an unexpected one:\n%s", c.warning, r.log)
			}
		})
	}
}

// These are the runtime's panic messages, up to their first index.
var (
	outOfRangeText = panicText(func(d *desk) { _ = d.List[0] }, new(desk))
	nilMapText     = panicText(func(d *desk) { d.Counts["a"] = 1 }, new(desk))
	nilPointerText = panicText(func(d *desk) { d.Last = "" }, nil)
)

func panicText(f func(*desk), d *desk) (text string) {
	defer func() { text, _, _ = strings.Cut(fmt.Sprint(recover()), "[") }()
	f(d)
	return ""
}

func TestMistakesInNewStates(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	count := statemachine.Write("count", func(d *desk, _ meta, a order) (int, error) { d.Counts[a.Key]++; return d.Counts[a.Key], nil })
	for name, c := range map[string]struct {
		newState func() *desk
		want     []string
	}{
		"singleton":  {func() *desk { return theDesk }, []string{"new states (mistakes_test.go:", "the same pointer"}},
		"shared map": {func() *desk { return &desk{Counts: defaults} }, []string{"share memory", `state.Counts["a"]`}},
		"nil map":    {func() *desk { return new(desk) }, []string{nilMapText, "Initialize the map"}},
		"clock": {func() *desk { return &desk{Counts: map[string]int{}, Last: time.Now().Format(time.DateOnly)} },
			[]string{"has a different initial state (mistakes_test.go:", "state.Last", "cause is the clock"}},
		"random test fixture": {func(key string) func() *desk {
			return func() *desk { return &desk{Counts: map[string]int{}, Last: key} }
		}(crand.Text()), nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := &recorder{TB: t}
			smtest.Check(r, c.newState, drawOrders(count))
			wantFailure(t, r, c.want...)
		})
	}
}

// notebook is an untyped machine with a buffer ownership bug.
type notebook struct {
	mistake string
	last    []byte
}

func (n *notebook) Apply(_ meta, command []byte) ([]byte, error) {
	switch n.mistake {
	case "keeps":
		n.last = command
	case "modifies":
		command[0]++
	case "lends":
		n.last = append(n.last[:0], command...)
		return n.last, nil
	}
	return nil, nil
}

func (n *notebook) Query([]byte) ([]byte, error)    { return nil, errors.ErrUnsupported }
func (n *notebook) Snapshot(w io.Writer) error      { _, err := w.Write(n.last); return err }
func (n *notebook) Restore(r io.Reader) (err error) { n.last, err = io.ReadAll(r); return err }

func TestBufferOwnershipMistakes(t *testing.T) {
	for mistake, want := range map[string]string{"keeps": "bytes.Clone", "modifies": "modify a copy", "lends": "Return a copy"} {
		r := &recorder{TB: t}
		smtest.CheckMachine(r, func([]statemachine.Request) (statemachine.Machine, error) { return &notebook{mistake: mistake}, nil },
			func(r *rand.Rand) (statemachine.Request, error) {
				return statemachine.Request{Command: fmt.Append(nil, r.IntN(9))}, nil
			})
		wantFailure(t, r, want, "command 1, ", "(mistakes_test.go:")
	}
}

// kettle is a state with a mutex. Its Hash is wrong if seed is set, and it has Wake but not NextWake.
type kettle struct {
	mu    sync.Mutex
	isHot bool
	seed  uint64
}

func (k *kettle) set(isHot bool) { k.mu.Lock(); defer k.mu.Unlock(); k.isHot = isHot }
func (k *kettle) Hash() uint64   { return k.seed }
func (k *kettle) Wake(meta)      {}

func (k *kettle) Snapshot(w io.Writer) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	_, err := fmt.Fprint(w, k.isHot)
	return err
}

func (k *kettle) Restore(r io.Reader) error { _, err := fmt.Fscan(r, &k.isHot); return err }

func TestMistakesInMethods(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	boil := statemachine.Write("boil", func(k *kettle, _ meta, cools bool) (bool, error) {
		if k.set(true); cools {
			time.AfterFunc(20*time.Hour, func() { k.set(false) })
		}
		return true, nil
	})
	r := &recorder{TB: t}
	smtest.Check(r, func() *kettle { return new(kettle) }, func(*rand.Rand) (statemachine.Request, error) { return boil.With(true) })
	wantFailure(t, r, "without a command", "state.isHot is false vs. true", "(time.AfterFunc at mistakes_test.go:", "Waker")

	r = &recorder{TB: t}
	smtest.Check(r, func() *kettle { return &kettle{seed: rand.Uint64()} }, func(*rand.Rand) (statemachine.Request, error) { return boil.With(false) })
	wantFailure(t, r, "different values from Hash (mistakes_test.go:")
	if !strings.Contains(r.log, "never calls the method Wake (mistakes_test.go:") {
		t.Errorf("the log lacks the warning about Wake:\n%s", r.log)
	}
}
