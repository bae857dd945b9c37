package statemachine_test

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// sortedParts lists key parts in ascending order.
var sortedParts = []any{
	(*time.Time)(nil),
	netip.Addr{}, netip.MustParseAddr("9.0.0.1"), netip.MustParseAddr("200.0.0.0"), netip.MustParseAddr("::1"),
	netip.MustParseAddr("::1%eth0"), netip.MustParseAddr("::ffff:9.0.0.1"), false, true,
	math.NaN(), math.Inf(-1), -1.5, -math.SmallestNonzeroFloat64, 0.0, float32(0.25), 2.0, math.Inf(1),
	int64(math.MinInt64), -256, int8(-1), 0, uint8(9), 10, 16, time.Second, int64(math.MaxInt64), uint64(math.MaxUint64),
	"", "\x00", "\x00\x00", " ", "!", "$", "$00", "%", "a", "a\x00", "a!", "a!sa", "aa", "a~", `b\x41"`, "}", "~", "~7f", "\x7f", "é", "\xff",
	[2]byte{255, 0}, []byte{255, 1}, [16]byte{255, 200},
	time.Time{}, time.Unix(-1, 5), time.Unix(0, 0), time.Unix(0, 999_999_999), time.Unix(1, 0), time.Unix(1<<40, 0),
}

func TestKeysSortLikeTheirParts(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 0))
	var ranks [400][]int
	var keys [400]statemachine.Key
	for i := range keys {
		var parts []any
		for range r.IntN(4) {
			rank := r.IntN(len(sortedParts))
			ranks[i], parts = append(ranks[i], rank), append(parts, sortedParts[rank])
		}
		keys[i] = statemachine.NewKey(parts...)
	}
	for i, a := range keys {
		if strings.ContainsFunc(string(a.End()), func(c rune) bool { return c <= ' ' || c > '~' }) {
			t.Fatalf("%q is not printable ASCII", a.End())
		}
		for j, b := range keys {
			if got, want := cmp.Compare(a, b), slices.Compare(ranks[i], ranks[j]); got != want {
				t.Fatalf("Compare(%q, %q) = %d, want %d", a, b, got, want)
			}
			isPrefix := slices.Equal(ranks[i], ranks[j][:min(len(ranks[i]), len(ranks[j]))])
			if inRange := a <= b && b < a.End(); inRange != isPrefix {
				t.Fatalf("%q is in the range of %q: %t, want %t", b, a, inRange, isPrefix)
			}
		}
	}
}

// Keys are stored in snapshots, so their encoding must never change.
func TestKeyEncoding(t *testing.T) {
	type room string
	got := statemachine.NewKey(statemachine.NewKey(room("a é"), -2), uint8(26), time.Unix(1, 2).In(time.FixedZone("", 3600)))
	const want = "sa$20~c3~a9!" + "nfffffffffffffffe" + "p000000000000001a" + "tp000000000000000100000002"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	type uuid [3]byte
	got = statemachine.NewKey(false, true, uuid{0, 'a', 255}, netip.MustParseAddr("10.0.0.65"))
	if want := statemachine.Key("b0" + "b1" + "s$00a~ff!" + "a20s$0a$00$00A!"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	defer func() {
		if text := fmt.Sprint(recover()); !strings.Contains(text, "unsupported part of type []string") {
			t.Errorf("panic = %s, want an unsupported type error", text)
		}
	}()
	statemachine.NewKey((*[]string)(nil))
}

// Never regenerate the golden file.
func TestRelease014Keys(t *testing.T) {
	golden, err := os.ReadFile("testdata/release-0.14/parts.keys")
	if err != nil {
		t.Fatal(err)
	}
	parts := []any{(*int)(nil), math.NaN(), math.Inf(-1), -1.5, math.Copysign(0, -1), 0.0, float32(1.5),
		new("a"), new(new(1)), new(time.Unix(1, 2))}
	var got []string
	for _, part := range parts {
		got = append(got, string(statemachine.NewKey(part)))
	}
	if want := strings.Fields(string(golden)); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func wantPart[T any](t *testing.T, part T) {
	t.Helper()
	for _, before := range sortedParts {
		key := statemachine.NewKey(before, &part, "last")
		got, ok := key.Part[T](1)
		if last, _ := key.Part[string](2); !ok || fmt.Sprint(got) != fmt.Sprint(part) || last != "last" {
			t.Fatalf("%s: got %v, %t and %q; want %v", key, got, ok, last, part)
		}
	}
}

func TestKeyReturnsItsParts(t *testing.T) {
	for _, part := range sortedParts {
		switch part := part.(type) {
		case netip.Addr:
			wantPart(t, part)
		case bool:
			wantPart(t, part)
		case float64:
			wantPart(t, part)
		case int64:
			wantPart(t, part)
		case string:
			wantPart(t, part)
		case time.Time:
			wantPart(t, part.UTC())
		}
	}
	wantPart(t, int8(-1))
	wantPart(t, uint64(math.MaxUint64))
	wantPart(t, float32(0.1))
	wantPart(t, time.Second)
	wantPart(t, []byte{0, 255})
	wantPart(t, [2]byte{255, 0})
}

func hasPart[T any](key statemachine.Key, i int) bool {
	_, ok := key.Part[T](i)
	return ok
}

func TestKeyPartIsExactOrAbsent(t *testing.T) {
	key := statemachine.NewKey(-300, "abc", 0.1, (*int)(nil))
	for i, ok := range []bool{hasPart[int8](key, 0), hasPart[uint64](key, 0), hasPart[string](key, 0),
		hasPart[float64](key, 0), hasPart[[2]byte](key, 1), hasPart[[4]byte](key, 1), hasPart[struct{}](key, 1),
		hasPart[float32](key, 2), hasPart[int](key, 2), hasPart[int](key, 3), hasPart[int](key, 4),
		hasPart[int](key, -1), hasPart[int](key, math.MaxInt), hasPart[string]("s$z!", 0), hasPart[int]("p1", 0)} {
		if ok {
			t.Errorf("case %d has a part", i)
		}
	}

	// Clients can send any text as a Key.
	r, valid := rand.New(rand.NewPCG(1, 0)), statemachine.NewKey(sortedParts...)
	for range 500 {
		damaged := []byte(valid[r.IntN(len(valid)):])
		damaged[r.IntN(min(len(damaged), 30))] = byte(r.Uint32())
		hasPart[string](statemachine.Key(damaged), r.IntN(3))
	}
}

// Each loop must yield the nearest remaining key of its range, even if its body changes the map.
func TestMapRangesAgainstModel(t *testing.T) {
	const size = 400 // needs more than one tree node
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var m statemachine.Map[int, int]
		model := map[int]int{}
		change := func(key int) {
			if r.IntN(3) == 0 {
				m.Delete(key)
				delete(model, key)
			} else {
				model[key] = r.Int()
				m.Set(key, model[key])
			}
		}
		for range r.IntN(size) {
			change(r.IntN(size))
		}
		from, to := r.IntN(size), r.IntN(size)
		loop, next, step := m.Range(from, to), from, 1
		switch seed % 3 {
		case 1:
			loop, next, step = m.RangeBackward(from, to), to-1, -1
		case 2:
			from, to = 0, size
			loop, next, step = m.Backward(), to-1, -1
		}
		seek := func() (found bool) {
			for ; from <= next && next < to; next += step {
				if _, ok := model[next]; ok {
					return true
				}
			}
			return false
		}
		for key, elem := range loop {
			if !seek() || key != next || elem != model[key] {
				t.Fatalf("seed %d: got key %d in [%d, %d), want %d", seed, key, from, to, next)
			}
			next += step
			for range r.IntN(3) {
				change((key + size - 3 + r.IntN(7)) % size)
			}
		}
		if seek() {
			t.Fatalf("seed %d: the loop ended before key %d", seed, next)
		}
	}
}
