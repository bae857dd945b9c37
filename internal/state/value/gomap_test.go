package value_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/memory"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// Write sorts a map range by range, and Append sorts it in one pass. Their output must be identical.
func TestLargeMapsAreWrittenInOrder(t *testing.T) {
	type pair struct{ A, B int8 }
	random := rand.New(rand.NewPCG(3, 4))
	texts, pairs, ports := map[string]map[int]bool{}, map[pair]int{}, map[port]int{}
	for i := range 10_000 {
		texts[fmt.Sprint(random.Int64()>>random.IntN(63))] = map[int]bool{i: true, -i: false}
		pairs[pair{int8(random.Int()), int8(random.Int())}] = i
		ports[port(i)] = i
	}
	states := []any{texts, pairs, ports}
	for count := 2; count < 12; count++ { // few entries make uneven ranges
		wide := map[int][1][1 << 15]int64{}
		for i := range count {
			wide[-i] = [1][1 << 15]int64{{int64(i)}}
		}
		states = append(states, wide)
	}
	for _, state := range states {
		of, v := typeOf(t, state), variableOf(state)
		want, err := of.Append(nil, v)
		if got := write(t, state); err != nil || !bytes.Equal(got, want) {
			t.Errorf("Write and Append differ for a %T with %d entries; error %v", state, v.Len(), err)
		}
		checkRoundTrip(t, state)
	}
}

// All encoders order the entries of a map like a plain sort of their encodings.
func TestMapOrderMatchesReference(t *testing.T) {
	type pair struct {
		Name string
		N    int8
	}
	for seed := range uint64(fulltest.Count(1, 20)) {
		random := rand.New(rand.NewPCG(seed, 5))
		number := func() int64 { return int64(random.Uint64()) >> random.IntN(64) }
		text := func(alphabet string, length int) string {
			b := make([]byte, length)
			for i := range b {
				b[i] = alphabet[random.IntN(len(alphabet))]
			}
			return string(b)
		}
		longPrefix := strings.Repeat("p", 200+random.IntN(100))

		for _, draws := range []int{1, 1 + random.IntN(64), 64 + random.IntN(500), 6000 + random.IntN(2000)} {
			t.Run(fmt.Sprintf("seed %d, %d draws", seed, draws), func(t *testing.T) {
				checkMapOrder(t, "signed", draws, number)
				checkMapOrder(t, "unsigned", draws, func() uint64 { return uint64(number()) })
				checkMapOrder(t, "one byte", draws, func() int8 { return int8(random.Int()) })
				checkMapOrder(t, "text and bytes", draws, func() string { return text("\x00ab\xff", random.IntN(30)) })
				checkMapOrder(t, "long prefix", draws, func() string { return longPrefix + text("abc", 12) })
				checkMapOrder(t, "skewed digits", draws, func() string { return text("aaaaaaaaaaaaaaab", 80) })
				checkMapOrder(t, "rare outliers", draws, func() string {
					key := []byte("name-" + text("0123456789", 9))
					if random.IntN(1000) == 0 {
						key[random.IntN(len(key))] = byte(random.IntN(128))
					}
					return string(key)
				})
				checkMapOrder(t, "many branches", draws, func() string { // more than abbreviationsMax
					shared := random.IntN(len(longPrefix))
					return longPrefix[:shared] + text("\x00\x7f", 2*len(longPrefix)-shared)
				})
				checkMapOrder(t, "array", draws, func() [2]int64 { return [2]int64{random.Int64N(3), number()} })
				checkMapOrder(t, "struct", draws, func() pair { return pair{text("ab", random.IntN(12)), int8(random.IntN(50))} })
				checkMapOrder(t, "marshaler", draws, func() port { return port(random.IntN(1 << 16)) })
			})
		}
	}
}

// checkMapOrder compares the encodings of a map of drawn keys with its separately encoded and sorted entries.
func checkMapOrder[K comparable](t *testing.T, name string, draws int, draw func() K) {
	t.Helper()
	state := map[K]int{}
	for i := range draws {
		state[draw()] = i
	}

	var entries [][]byte
	of := typeOf(t, state)
	for key, elem := range state {
		single, err := of.Append(nil, variableOf(map[K]int{key: elem}))
		if err != nil {
			t.Fatal(err)
		}
		entries = append(entries, single[1:]) // without the map's head
	}
	slices.SortFunc(entries, bytes.Compare)
	want := write(t, len(state))
	want[0] |= 5 << 5 // turns the number into the head of a map
	want = append(want, bytes.Join(entries, nil)...)

	if !bytes.Equal(write(t, state), want) {
		t.Errorf("%s: Write differs from the reference for %d keys", name, len(state))
	}
	if got, err := of.Append(nil, variableOf(state)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s: Append differs from the reference for %d keys; error %v", name, len(state), err)
	}
	if _, isCustom := any(draw()).(port); isCustom {
		return // such a map is not copied
	}
	if got, err := writeCopy(t, state); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s: a copy differs from the reference for %d keys; error %v", name, len(state), err)
	}
}

// writeCopy encodes a plain Go map through Freezer.Copy.
func writeCopy(t *testing.T, state any) ([]byte, error) {
	view := value.NewFreezer(typeOf(t, state)).Copy(variableOf(state), func(int64) func() { return func() {} })
	defer view.Close()
	var out bytes.Buffer
	err := view.Write(&out)
	return out.Bytes(), err
}

// magnitude has one encoding for a number and its negation.
type magnitude int

func (m magnitude) MarshalText() ([]byte, error) { return fmt.Append(nil, int(max(m, -m))), nil }
func (m *magnitude) UnmarshalText([]byte) error  { return nil }

func TestTwoKeysWithOneEncodingAreRejected(t *testing.T) {
	for _, count := range []magnitude{2, 100, 10_000} {
		state := map[magnitude]bool{-count / 2: true}
		for key := range count {
			state[key] = true
		}
		_, err := typeOf(t, state).Append(nil, variableOf(state))
		if err == nil || !strings.Contains(err.Error(), "one encoding") {
			t.Errorf("%d keys: got error %v, want one about equal encodings", count, err)
		}
	}
}

// parity has two encodings for all its values.
type parity int

func (p parity) MarshalText() ([]byte, error) { return []byte{'0' + byte(p%2)}, nil }
func (p *parity) UnmarshalText([]byte) error  { return nil }

func TestManyKeysWithOneEncodingAreRejected(t *testing.T) {
	state := map[parity]bool{}
	for key := range parity(1000) {
		state[key] = true
	}
	if _, err := typeOf(t, state).Append(nil, variableOf(state)); err == nil || !strings.Contains(err.Error(), "one encoding") {
		t.Errorf("got error %v, want one about equal encodings", err)
	}
}

// Write allocates less memory than the state's keys and elements occupy.
func TestWriteAllocationsAreBounded(t *testing.T) {
	const count = 100_000
	numbers := map[[2]int64][6]int64{}
	for i := range int64(count) {
		numbers[[2]int64{i, -i}] = [6]int64{i}
	}
	for _, state := range []any{numbers, make([]byte, 64*count), string(make([]byte, 64*count))} {
		of, v := typeOf(t, state), variableOf(state)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		if err := of.Write(io.Discard, v); err != nil {
			t.Fatal(err)
		}
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n >= 64*count {
			t.Errorf("Write allocated %d bytes for a %T, want less than %d", n, state, 64*count)
		}
	}
}

func TestCorruptMapCountAllocatesLittle(t *testing.T) {
	const entries = 20_000
	state := map[int]int{}
	for i := range entries {
		state[i] = i
	}
	distinct := write(t, state)[3:] // without the head, which has a count of 16 bits

	read := func(count uint64, body []byte) (allocated uint64, err error) {
		const mapWith64BitCount = 0xbb
		input := append(binary.BigEndian.AppendUint64([]byte{mapWith64BitCount}, count), body...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err = typeOf(t, state).Read(bytes.NewReader(input), variableOf(map[int]int(nil)))
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc, err
	}
	intact, err := read(entries, distinct)
	if err != nil {
		t.Fatal(err)
	}

	for name, body := range map[string][]byte{"distinct keys": distinct, "one repeated key": make([]byte, 20*entries)} {
		for _, count := range []uint64{entries + 1, 8 * entries, 32 * entries, 1 << 32, 1<<64 - 1} {
			if allocated, err := read(count, body); err == nil || allocated > 10*intact {
				t.Errorf("%s, count %d: allocated %d bytes, error %v; want an error and at most %d", name, count, allocated, err, 10*intact)
			}
		}
	}
}

func variableOf(state any) reflect.Value {
	v := reflect.New(reflect.TypeOf(state)).Elem()
	v.Set(reflect.ValueOf(state))
	return v
}

func write(t *testing.T, state any) []byte {
	t.Helper()
	var out bytes.Buffer
	if err := typeOf(t, state).Write(&out, variableOf(state)); err != nil {
		t.Fatalf("%T: %v", state, err)
	}
	return out.Bytes()
}

// checkRoundTrip checks that a state is unchanged after Write and Read.
func checkRoundTrip(t *testing.T, state any) {
	t.Helper()
	back := reflect.New(reflect.TypeOf(state)).Elem()
	if err := typeOf(t, state).Read(bytes.NewReader(write(t, state)), back); err != nil {
		t.Errorf("%T: %v", state, err)
	} else if !reflect.DeepEqual(back.Interface(), state) {
		t.Errorf("%T: %.200s, want %.200s", state, fmt.Sprintf("%#v", back), fmt.Sprintf("%#v", state))
	}
}

// Just above 7/8 of a power of two, a map that has grown has split only some of its tables.
func TestRestoredMapIsNoLargerThanAGrownOne(t *testing.T) {
	type accounts = map[int][16]int64
	heapBytes := func() int64 {
		runtime.GC()
		runtime.GC() // empties the pools
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	start, grown := heapBytes(), accounts{}
	for i := range 7<<13 + 10 {
		grown[i] = [16]int64{}
	}
	grownBytes := heapBytes() - start
	encoded := write(t, grown)

	var restored accounts
	start = heapBytes()
	if err := typeOf(t, grown).Read(bytes.NewReader(encoded), reflect.ValueOf(&restored).Elem()); err != nil {
		t.Fatal(err)
	}
	// With 64 tables, the number that have split varies by 4. A map with all of them split is a third larger.
	if got := heapBytes() - start; got > grownBytes*5/4 || len(restored) != len(grown) {
		t.Errorf("%d restored entries take %d bytes, and %d grown ones %d", len(restored), got, len(grown), grownBytes)
	}
	runtime.KeepAlive(encoded)
	runtime.KeepAlive(restored)
	runtime.KeepAlive(grown)
}

func TestSortBuffersAreCountedAndShrinkIfMemoryIsShort(t *testing.T) {
	state := map[int]int{}
	for i := range 50_000 {
		state[i] = i
	}
	want := write(t, state)
	buffersWith := func(limit int64) int64 {
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
		var w peakWriter
		var got bytes.Buffer
		err := typeOf(t, state).Write(io.MultiWriter(&w, &got), variableOf(state))
		if err != nil || !bytes.Equal(got.Bytes(), want) || memory.SnapshotBuffers.Load() != 0 {
			t.Fatalf("with a limit of %d: the output differs, or buffers are still counted; error %v", limit, err)
		}
		return w.peak
	}

	if ample, short := buffersWith(1<<40), buffersWith(100<<10); short == 0 || short > ample/2 {
		t.Errorf("the buffers take %d bytes if memory is short, and %d otherwise", short, ample)
	}
}
