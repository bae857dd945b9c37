package script

import (
	"math/rand/v2"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestCompileMutatedSource mutates a script at random. The result must compile, or be rejected with a valid line number.
func TestCompileMutatedSource(t *testing.T) {
	fulltest.Only(t)
	words := strings.Fields(`local a , t = 0 , { 1 , x = -0 , [ 'k\n' ] = ... ; } local function f ( b , ... ) return a .. arg . n .. [==[s]==] end
		function t . g ( ) a , t [ 1 ] = # t , not a end function t : m ( ) return self end --[[ c ]] for i = 1 , 0x2 , .5 do if i < 2 then break
		elseif i ~= a or nil then f "s" else t : m { } end end for k , v in pairs ( t ) do while false do end end
		repeat local z = 0 * -0 ^ 2 % 1e1 until z and true do return f ( ( f ( ) ) ) end`)
	junkTokens := append(strings.Fields(`[ [= [[ ]] ' " \ \300 -- --[[ . 0 e`), "\x00", "\r", "\n", "\xff")
	compileError, r, e := regexp.MustCompile(`^ERR Error compiling script \(new function\): user_script:[1-9]: `), rand.New(rand.NewPCG(1, 2)), new(Engine)
	compiled := 0
	for range 10_000 {
		mutated := slices.Clone(words)
		for range 1 + r.IntN(2) {
			other := [][]string{words, words, junkTokens, {""}}[r.IntN(4)]
			mutated[r.IntN(len(mutated))] = other[r.IntN(len(other))]
		}
		source := strings.Join(mutated, " ")
		if r.IntN(8) == 0 {
			source = source[:r.IntN(len(source))]
		}
		s, err := e.Compile("redis.call('spend') "+source, "s")
		if err == nil {
			compiled++
			if _, err := e.Run(s, Call{Host: spender{leave: 10_000}}); err != nil && strings.Contains(err.Error(), "fault") {
				t.Fatalf("%q: %v", source, err)
			}
		} else if !compileError.MatchString(err.Error()) {
			t.Fatalf("%q: %v", source, err)
		}
	}
	if compiled < 100 {
		t.Errorf("%d scripts compiled, want at least 100", compiled)
	}
}

func TestLongExpressionChains(t *testing.T) {
	fulltest.Only(t)
	for source, want := range map[string]string{
		"local a = 1 return a" + strings.Repeat("+a", 99_990):                                 "99991",
		"local function f() return f end return type(f" + strings.Repeat("''", 199_980) + ")": "function",
	} {
		if got := evaluate(new(Engine), source); got != want {
			t.Errorf("%.50s: got %s, want %s", source, got, want)
		}
	}
}

// TestCompileAllocationsMatchCharge compiles the sources that allocate most per byte. They may exceed the charge by 1/8, to allow for the
// race detector.
func TestCompileAllocationsMatchCharge(t *testing.T) {
	fill := func(start, piece string, tokens int, end string) string {
		return start + strings.Repeat(piece, tokensMax/8/tokens) + end
	}
	for _, source := range []string{
		fill("return a", "+a", 2, ""), fill("f", "''", 1, ""), fill("f", ":m''", 3, ""), fill("return{", "0,", 2, "}"), fill("", "a=a ", 3, ""),
		fill("local a return{", "function(...)return a end,", 8, "}"), fill("if a then ", "elseif a then ", 3, "end"),
		fill("local a "+strings.Repeat("return function()", 90)+"f", "(a)", 3, strings.Repeat(" end", 90)),
		fill("return[==[", "]=", 1, "]==]"), fill("return'", `\1\1\1`, 1, "'"), fill("", "--[[]]", 1, ""), fill("return ", "999999", 1, ""),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := compile(source, chunkNamed("=test"), 0)
		runtime.ReadMemStats(&after)
		if bytes := int(after.TotalAlloc - before.TotalAlloc); err != nil || bytes > sourceBytes*len(source)*9/8 {
			t.Errorf("%.40s: allocated %d bytes per source byte, error %v", source, bytes/len(source), err)
		}
	}
}

// stackWatcher responds to every command with the total size of all goroutine stacks.
type stackWatcher struct{ echo }

func (stackWatcher) Run([]string, Meter) (any, error) {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.StackInuse), nil
}

// TestStackSizeMatchesCharge recurses until the Lua stack overflows. Go aborts the process if a stack exceeds 128 MiB on a 32-bit
// machine.
func TestStackSizeMatchesCharge(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // a collection delays the freeing of outgrown stacks
	runtime.GC()
	e := new(Engine)
	s, err := e.Compile("local function f() return "+strings.Repeat("{", 150)+"f()"+strings.Repeat("}", 150)+" end pcall(f) return redis.call('stack')", "s")
	if err != nil {
		t.Fatal(err)
	}
	if size, err := e.Run(s, Call{Host: stackWatcher{}}); err != nil || size.(int64) > 3*stackBytesMax {
		t.Errorf("stack size = %v, %v, want at most 3*stackBytesMax", size, err)
	}
}
