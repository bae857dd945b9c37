package value_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"runtime"
	"testing"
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
	for count := 3; count < 12; count++ { // few entries make uneven ranges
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
