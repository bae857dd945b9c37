package smtest_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// The tests in this file add cases so that each documented mistake is tested in three variants.

// wantReport runs check with one seed. The test must fail with the text want, or only warn with it if it starts with "warning: ".
// If want is empty, the test must neither fail nor warn.
func wantReport(t *testing.T, name, want string, check func(testing.TB)) {
	t.Run(name, func(t *testing.T) {
		t.Setenv("CONNECT_SEED", "1")
		t.Setenv("CONNECT_ADVICE", "")
		r := &recorder{TB: t}
		check(r)
		warning, isWarning := strings.CutPrefix(want, "warning: ")
		if !isWarning && want != "" {
			wantFailure(t, r, want)
			return
		}
		wantFailure(t, r)
		if !strings.Contains(r.log, warning) || strings.Contains(r.log, "warning") != isWarning {
			t.Errorf("want %q in the log:\n%s", want, r.log)
		}
	})
}

// variant is a write with a mistake, and the report that it must cause.
type variant struct {
	name, want string
	write      func(d *desk, m meta, a order) (bool, error)
}

const regionVariable = "SMTEST_REGION"

var currency = os.Getenv("SMTEST_CURRENCY")

func TestWriteMistakeVariants(t *testing.T) {
	fulltest.Only(t)
	const overwrites, unchanged = "warning: the same meta.Index", "warning: never changed the state"
	for _, f := range []variant{
		{"keys of a map", "the order of a Go map", func(d *desk, _ meta, a order) (bool, error) {
			d.Counts[a.Key]++
			d.List = slices.Collect(maps.Keys(d.Counts))
			return true, nil
		}},
		{"sum of floats", "the order of a Go map", func(d *desk, _ meta, a order) (bool, error) {
			d.Counts[a.Key] = a.Count
			for _, n := range d.Counts {
				d.Share = d.Share/2 + float64(n)
			}
			return true, nil
		}},
		{"unsafe address", "the address of a pointer", func(d *desk, _ meta, _ order) (bool, error) {
			d.Counts[""] = int(uintptr(unsafe.Pointer(d)))
			return true, nil
		}},
		{"printed address", "state.Last", func(d *desk, _ meta, _ order) (bool, error) {
			d.Last = fmt.Sprint(&d.Share)
			return true, nil
		}},
		{"reflected address", "state.Share", func(d *desk, _ meta, _ order) (bool, error) {
			d.Share = float64(reflect.ValueOf(d).Pointer())
			return true, nil
		}},
		{"Local method", "another time zone", func(d *desk, m meta, _ order) (bool, error) {
			d.Counts[""] = m.Time.Local().Minute()
			return true, nil
		}},
		{"Local variable", "another time zone", func(d *desk, _ meta, a order) (bool, error) {
			d.Share = float64(time.Date(2030, 1, a.Count, 0, 0, 0, 0, time.Local).Unix())
			return true, nil
		}},
		{"named variable", "$SMTEST_REGION", func(d *desk, _ meta, _ order) (bool, error) {
			d.Last, _ = os.LookupEnv(regionVariable)
			return true, nil
		}},
		{"variable read at startup", "$SMTEST_CURRENCY", func(d *desk, _ meta, a order) (bool, error) {
			d.Last = currency + a.Key
			return true, nil
		}},
		{"processors", "another process", func(d *desk, _ meta, _ order) (bool, error) {
			d.Counts[""] = runtime.GOMAXPROCS(0)
			return true, nil
		}},
		{"time as a key", overwrites, func(d *desk, m meta, a order) (bool, error) {
			d.Holds.Set(m.Time.String(), hold{Who: a.Who})
			return true, nil
		}},
		{"index in a key", overwrites, func(d *desk, m meta, a order) (bool, error) {
			d.Shared[fmt.Sprint(a.Key, m.Index)] = new(hold)
			return true, nil
		}},
		{"discarded append", unchanged, func(d *desk, _ meta, a order) (bool, error) {
			_ = append(d.List, a.Key)
			return true, nil
		}},
		//lint:ignore SA4009 this is the mistake under test
		{"replaced pointer", unchanged, func(d *desk, _ meta, a order) (bool, error) {
			d = newDesk()
			d.Last = a.Key
			return true, nil
		}},
		{"root of a negative number", "warning: is NaN", func(d *desk, _ meta, a order) (bool, error) {
			d.Share = math.Sqrt(float64(-1 - a.Count))
			return true, nil
		}},
		{"difference of infinities", "warning: is NaN", func(d *desk, _ meta, _ order) (bool, error) {
			d.Share = math.Inf(1) + math.Log(0)
			return true, nil
		}},
		{"delete before an error", "warning: and then returns the error", func(d *desk, _ meta, a order) (bool, error) {
			if a.Count > 50 {
				d.Holds.Delete(a.Key)
				return false, errors.New("too many")
			}
			d.Holds.Set(a.Key, hold{Who: a.Who})
			return true, nil
		}},
		{"half a batch", "warning: and then returns the error", func(d *desk, _ meta, a order) (bool, error) {
			for _, name := range []string{a.Key, a.Who} {
				if name == "z" {
					return false, errNo
				}
				d.List = append(d.List, name)
			}
			return true, nil
		}},
		{"wrapped reserved code", "error code UNKNOWN", func(*desk, meta, order) (bool, error) {
			return false, fmt.Errorf("order: %w", statemachine.NewError("UNKNOWN", "no such key"))
		}},
		{"parsed reserved code", "error code TOOLARGE", func(*desk, meta, order) (bool, error) {
			return false, statemachine.ParseError("TOOLARGE too many")
		}},
		{"assignment to a value receiver", "value receiver", (*desk).assignInCopy},
	} {
		wantReport(t, f.name, f.want, func(t testing.TB) {
			smtest.Check(t, newDesk, drawOrders(statemachine.Write("do", f.write)))
		})
	}
}

func (d desk) assignInCopy(_ meta, a order) (bool, error) {
	//lint:ignore SA4005 this is the mistake under test
	d.List = append(d.List, a.Key)
	return true, nil
}

func TestConstructorMistakeVariants(t *testing.T) {
	// The constructor is in a test file, so the difference is only a warning.
	wantReport(t, "field", "warning: $SMTEST_BRANCH", func(t testing.TB) {
		smtest.Check(t, func() *desk { return &desk{Counts: map[string]int{}, Last: os.Getenv("SMTEST_BRANCH")} }, drawOrders(countUp))
	})
}

func TestSharedMemoryVariants(t *testing.T) {
	write := statemachine.Write("do", func(d *desk, _ meta, a order) (bool, error) {
		d.List[0] += a.Key
		d.Shared[""].Who += a.Who
		return true, nil
	})
	list, template := make([]string, 1), map[string]*hold{"": {}}
	for name, newState := range map[string]func() *desk{
		"slice":        func() *desk { return &desk{List: list, Shared: map[string]*hold{"": {}}} },
		"shallow copy": func() *desk { return &desk{List: make([]string, 1), Shared: maps.Clone(template)} },
	} {
		wantReport(t, name, "share memory", func(t testing.TB) { smtest.Check(t, newState, drawOrders(write)) })
	}
	overwrite := statemachine.Write("do", func(d *desk, _ meta, a order) (bool, error) { d.List[0] = fmt.Sprint(a); return true, nil })
	wantReport(t, "overwritten", "share memory", func(t testing.TB) {
		smtest.Check(t, func() *desk { return &desk{List: list} }, drawOrders(overwrite))
	})
}

func TestReadMistakeVariants(t *testing.T) {
	push := statemachine.Write("push", func(d *desk, _ meta, a order) (bool, error) { d.List = append(d.List, a.Key); return true, nil })
	var isOdd bool
	for name, c := range map[string]struct {
		want string
		read func(d *desk) bool
	}{
		"reverses a slice":   {"changes the state", func(d *desk) bool { slices.Reverse(d.List); return slices.Index(d.List, "a") == 0 }},
		"toggles a field":    {"changes the state", func(d *desk) bool { d.Share = 1 - d.Share; return true }},
		"toggles a variable": {"a variable that the read changes", func(*desk) bool { isOdd = !isOdd; return isOdd }},
	} {
		read := statemachine.Read("look", func(d *desk, _ order) (bool, error) { return c.read(d), nil })
		wantReport(t, name, c.want, func(t testing.TB) {
			smtest.Check(t, newDesk, func(r *rand.Rand) (statemachine.Request, error) {
				return []smtest.Draw{drawOrders(push), drawOrders(read)}[r.IntN(2)](r)
			})
		})
	}
}

// register is a state with its own snapshots and hash, and with a mistake that its test selects.
type register struct {
	Totals   map[string]int
	Lines    []int
	Last     struct{ Key string }
	mistake  string
	hidden   int
	seed     maphash.Seed
	Embedded `json:"-"`
}

// Embedded keeps statemachine.NewMachine from rejecting addToCopy, which might be promoted.
type Embedded struct{}

func newRegister(mistake string) *register {
	g := &register{Totals: map[string]int{}, mistake: mistake, seed: hashSeed}
	if mistake == "hash with its own seed" {
		g.seed = maphash.MakeSeed()
	}
	return g
}

func (g *register) add(_ meta, a order) (bool, error) {
	g.Totals[fmt.Sprint(a.Count)]++
	g.Lines = append(g.Lines, a.Count)
	g.Last.Key = a.Key
	if strings.HasSuffix(g.mistake, " field") {
		g.hidden++
	}
	if g.mistake == "omitted slice" {
		return len(g.Lines) > 399, nil
	}
	return g.mistake == "unexported field" && g.hidden > 399, nil
}

func (g register) addToCopy(_ meta, a order) (bool, error) {
	g.Last.Key = a.Key
	return true, nil
}

func (g *register) Snapshot(w io.Writer) error {
	saved := *g
	if g.mistake == "omitted slice" {
		saved.Lines = nil
	}
	return json.NewEncoder(w).Encode(saved)
}

func (g *register) Restore(r io.Reader) error {
	var saved register
	err := json.NewDecoder(r).Decode(&saved)
	switch g.mistake {
	case "appends":
		saved.Lines = append(g.Lines, saved.Lines...)
	case "adds":
		for key, n := range g.Totals {
			saved.Totals[key] += n
		}
	case "only if empty":
		if len(g.Lines) > 0 {
			return err
		}
	}
	g.Totals, g.Lines, g.Last = saved.Totals, saved.Lines, saved.Last
	return err
}

func (g *register) Hash() uint64 {
	switch g.mistake {
	case "hash in map order":
		return maphash.String(hashSeed, fmt.Sprint(slices.Collect(maps.Keys(g.Totals))))
	case "hash of an unsaved field":
		return uint64(g.hidden)
	}
	return maphash.String(g.seed, g.Last.Key)
}

var hashSeed = maphash.MakeSeed()

func TestSnapshotMistakeVariants(t *testing.T) {
	const unstable = "different values from Hash"
	for mistake, want := range map[string]string{
		"none":                             "",
		"unexported field":                 "state.hidden is 0",
		"omitted slice":                    "state.Lines[0] is missing",
		"hash in map order":                unstable,
		"hash with its own seed":           unstable,
		"hash of an unsaved field":         unstable,
		"nested field of a value receiver": "value receiver",
	} {
		write := statemachine.Write("add", (*register).add)
		if want == "value receiver" {
			write = statemachine.Write("add", (*register).addToCopy)
		}
		wantReport(t, mistake, want, func(t testing.TB) {
			smtest.Check(t, func() *register { return newRegister(mistake) }, func(r *rand.Rand) (statemachine.Request, error) {
				return write.With(order{Key: "a", Count: r.IntN(100)})
			})
		})
	}
}

// rawRegister is an untyped machine. Unlike a typed state, it is not replaced by a new value before Restore.
type rawRegister struct{ *register }

func (rawRegister) Query([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

func (g rawRegister) Apply(m meta, command []byte) ([]byte, error) {
	_, err := g.add(m, order{Count: int(command[0])})
	return fmt.Append(nil, len(g.Lines), g.Totals[fmt.Sprint(command[0])]), err
}

func TestRestoreMistakeVariants(t *testing.T) {
	const keepsData = "must replace the whole state"
	for mistake, want := range map[string]string{"none": "", "appends": keepsData, "adds": keepsData, "only if empty": keepsData} {
		newMachine := func([]statemachine.Request) (statemachine.Machine, error) {
			return rawRegister{newRegister(mistake)}, nil
		}
		wantReport(t, mistake, want, func(t testing.TB) {
			smtest.CheckMachine(t, newMachine, func(r *rand.Rand) (statemachine.Request, error) {
				return statemachine.Request{Command: []byte{byte(r.IntN(10))}}, nil
			})
		})
	}
}

func TestTimerMistakeVariants(t *testing.T) {
	for name, start := range map[string]func(k *kettle){
		"reset timer": func(k *kettle) { time.AfterFunc(1000*time.Hour, func() { k.set(false) }).Reset(20 * time.Hour) },
		"context": func(k *kettle) {
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Hour)
			context.AfterFunc(ctx, func() { k.set(false); cancel() })
		},
	} {
		boil := statemachine.Write("boil", func(k *kettle, _ meta, _ bool) (bool, error) { k.set(true); start(k); return true, nil })
		wantReport(t, name, "changes without a command", func(t testing.TB) {
			smtest.Check(t, func() *kettle { return new(kettle) }, func(*rand.Rand) (statemachine.Request, error) { return boil.With(true) })
		})
	}
}

type (
	Capacity struct{ CPU int }
	Tenant   struct{ Name string }

	oneValidator  struct{ Capacity }
	twoValidators struct {
		Capacity
		Tenant
	}
	boolValidator struct{ CPU int }

	// misfit has optional methods with wrong signatures, and a command that has the name of one.
	misfit struct{ N int }
)

func (Capacity) Validate() error     { return nil }
func (*Tenant) Validate() error      { return nil }
func (boolValidator) Validate() bool { return true }

func (*misfit) Hash() uint32                     { return 0 }
func (*misfit) Snapshot() ([]byte, error)        { return nil, nil }
func (m *misfit) Freeze(meta, int) (bool, error) { m.N++; return true, nil }

func checkArguments[A any](t testing.TB) {
	write := statemachine.Write("do", func(d *desk, _ meta, _ A) (bool, error) { d.Share++; return true, nil })
	smtest.Check(t, newDesk, func(*rand.Rand) (statemachine.Request, error) { return write.With(*new(A)) })
}

func TestIgnoredMethodVariants(t *testing.T) {
	wantReport(t, "promoted Validate", "", checkArguments[oneValidator])
	wantReport(t, "ambiguous Validate", "Validate of smtest_test.Capacity would never be called", checkArguments[twoValidators])
	wantReport(t, "Validate with another result", "warning: never calls the method Validate", checkArguments[boolValidator])
	freeze := statemachine.Write("freeze", (*misfit).Freeze)
	for _, method := range []string{"Hash", "Snapshot"} {
		wantReport(t, method, "warning: never calls the method "+method, func(r testing.TB) {
			smtest.Check(r, func() *misfit { return new(misfit) }, func(*rand.Rand) (statemachine.Request, error) { return freeze.With(0) })
			if log := r.(*recorder).log; strings.Contains(log, "method Freeze") {
				t.Errorf("a command was mistaken for an optional method:\n%s", log)
			}
		})
	}
}

// depot has elements that can be changed in place, and timers and effects that a split must preserve.
type depot struct {
	Bins    statemachine.Map[string, bin]
	Checks  statemachine.Timers[string]
	Orders  statemachine.Outbox[string]
	Mistake string
}

type bin struct {
	Slots []int
	Tags  map[string]int
}

func newBin() bin { return bin{make([]int, 1), map[string]int{}} }

func (d *depot) Retain(owns func(string) bool) {
	d.Bins.DeleteFunc(func(key string, _ bin) bool { return !owns(key) })
	d.Checks.DeleteFunc(func(key string, _ time.Time) bool { return d.Mistake == "drops timers" || !owns(key) })
	d.Orders.DeleteFunc(func(_, key string) bool { return d.Mistake != "duplicates items" && !owns(key) })
}

func (d *depot) store(m meta, key string) (int, error) {
	b, ok := d.Bins.Get(key)
	if !ok {
		b = newBin()
		d.Bins.Set(key, b)
		d.Checks.Set(key, m.Time.AddDate(100, 0, 0))
		d.Orders.Add(m, key)
	}
	var kept bin
	if strings.HasSuffix(d.Mistake, "after DeleteFunc") {
		d.Bins.DeleteFunc(func(_ string, b bin) bool { kept = b; return false })
	}
	switch d.Mistake {
	case "slice after DeleteFunc":
		kept.Slots[0]++
	case "map after DeleteFunc":
		kept.Tags[key]++
	default:
		b.Slots[0]++
	}
	return 0, nil
}

func TestAdviceVariants(t *testing.T) {
	fulltest.Only(t)
	checks := statemachine.Timer("check", func(d *depot) *statemachine.Timers[string] { return &d.Checks }, func(*depot, meta, string) {})
	orders := statemachine.Effect("order", func(d *depot) *statemachine.Outbox[string] { return &d.Orders },
		func(*depot, meta, string, int, error) {})
	const late, split = "warning: modified after the callback of DeleteFunc", "warning: would fail a split"
	for mistake, want := range map[string]string{
		"none": "", "slice after DeleteFunc": late, "map after DeleteFunc": late, "drops timers": split, "duplicates items": split,
	} {
		store := statemachine.Write("store", (*depot).store)
		if want != late {
			store.Key()
		}
		wantReport(t, mistake, want, func(t testing.TB) {
			smtest.Declare(t, checks, orders)
			smtest.Exempt(t, "check", "order")
			smtest.Check(t, func() *depot { return &depot{Mistake: mistake} }, func(r *rand.Rand) (statemachine.Request, error) {
				return store.With(fmt.Sprint(r.IntN(200)))
			})
		})
	}
}
