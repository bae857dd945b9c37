package main

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// luaToken splits a random script into its tokens and the white space between them.
var luaToken = regexp.MustCompile(`(?s)'(\\.|[^'])*'|"(\\.|[^"])*"|\[\[.*?\]\]|\[==\[.*?\]==\]|\.?\d[\d.]*([eE][-+]?)?\w*|\w+|\.+|[=~<>]=|\s+|.`)

var (
	lineEnds = []string{"\n", "\n", "\n", "\r", "\r\n", "\n\r", "\n\n", "\r\r", " --[x\n", " --[[\n]]", " --[=[\r\n]]\n]=]"}
	strays   = append(strings.Fields(`and break do else elseif end false for function goto if in local nil not or repeat return then true
		until while + - * / % ^ # == ~= != <= >= < > = ( ) { } [ ] ; : :: , . .. ... .... // ~ @ x arg 1 0x 0x1p4 0x.8 1e 1e+ 1e-2 .5. 1..2 3x
		' " 'a' '\256' '\255' "\x41\z" \ \9 \999 [[ ]] [[a]] [=[ ]=] [= [==x -- --[[ --[=[ --[= #!lua é`),
		"\x00", "\x00\x00", ".\x00", "1\x00", "'a\x00b'", "\x1b", "\x7f", "\xff", "\v", "\f", "\\\n", "\\\r\n", "\n(", "[[\r\na\n\rb]]")
)

// mutate drops, duplicates, swaps or inserts a token or a byte, or truncates the source.
func mutate(r *rand.Rand, source string) string {
	parts := luaToken.FindAllString(source, -1)
	if r.IntN(3) == 0 {
		parts = make([]string, len(source))
		for i := range parts {
			parts[i] = source[i : i+1]
		}
	}
	if len(parts) == 0 {
		return source
	}
	at := len(parts) - 1 - r.IntN(1+r.IntN(len(parts))) // biased toward the end, because all scripts start alike
	switch other := min(at+1+r.IntN(2), len(parts)-1); r.IntN(8) {
	case 0:
		parts[at] = ""
	case 1:
		parts[at] += strings.Repeat(" ", r.IntN(2)) + parts[at]
	case 2:
		parts[at], parts[other] = parts[other], parts[at]
	case 3:
		parts = parts[:at]
	case 4:
		parts[at] += string([]byte{byte(r.IntN(256))})
	case 5:
		parts[at] += pickOne(r, strays)
	case 6:
		parts[at] += " " + pickOne(r, strays) + " "
	default:
		parts[at] = pickOne(r, strays)
	}
	return strings.Join(parts, "")
}

func pickOne(r *rand.Rand, of []string) string { return of[r.IntN(len(of))] }

// insertLineBreaks adds line breaks after random tokens, without changing the script's meaning.
func insertLineBreaks(r *rand.Rand, source string) string {
	parts, rarity := luaToken.FindAllString(source, -1), 1+r.IntN(4)
	for i := 1; i < len(parts); i++ {
		isCall := parts[i] == "(" || strings.TrimSpace(parts[i]) == "" && i+1 < len(parts) && parts[i+1] == "("
		if r.IntN(rarity) == 0 && !isCall {
			parts[i-1] += pickOne(r, lineEnds)
		}
	}
	return strings.Join(parts, "")
}

// mayQuoteLineEnd matches a source whose error may quote a line break. Redis's FUNCTION LOAD sends it unescaped, which breaks RESP.
var mayQuoteLineEnd = regexp.MustCompile(`\\[nr01x\r\n]|\[=*\[`)

// compileOnly returns one of the commands that compile a source. None runs it.
func compileOnly(r *rand.Rand, source string) []string {
	const skip = "do return end "
	name := pickOne(r, []string{"", "=", "@"}) + strings.Repeat("name", r.IntN(24)) + "xyz"[:r.IntN(4)]
	switch r.IntN(8) {
	case 0:
		return []string{"eval", skip + source, "0"}
	case 1:
		if !mayQuoteLineEnd.MatchString(source) {
			return []string{"function", "load", "#!lua name=damaged\n" + skip + source}
		}
	case 2:
		return []string{"eval", "return select(2, loadstring(ARGV[1]))", "0", source}
	case 3:
		return []string{"eval", "return select(3, pcall(loadstring, ARGV[1], ARGV[2]))", "0", source, name}
	case 4:
		return []string{"eval", "local n = 0 return select(2, load(function() n = n + 99 return ARGV[1]:sub(n - 98, n) end))", "0", source}
	}
	return []string{"script", "load", source}
}

// compareWithRedis sends the commands that draw returns for each script number to a node and to Redis, and compares the last
// responses. It skips a number if the earlier responses differ. The count of numbers is -kv.scripts divided by divisor, rounded up.
func compareWithRedis(t *testing.T, divisor int, draw func(number int, r *rand.Rand) [][]string) {
	if *redis == "" {
		t.Skip("needs a running Redis to compare with: give its address with -kv.redis")
	}
	c := proctest.New(t, proctest.Self(t), 1, "")
	c.StartAll()
	c.Ready()
	ours, theirs := dialRaw(t, c.Nodes[0].Client), dialRaw(t, *redis)
	const batch = 50
	count, equal, rejected, skipped := (*scriptN+divisor-1)/divisor, 0, 0, 0
	for first, end := *firstScript, *firstScript+count; first < end; first += batch {
		commands, starts := [][]string{{"script", "flush"}}, []int{1}
		for number := first; number < min(first+batch, end); number++ {
			commands = append(commands, draw(number, rand.New(rand.NewPCG(uint64(number), 51)))...)
			starts = append(starts, len(commands))
		}
		got, want := ours.pipeline(t, commands), theirs.pipeline(t, commands)
		for i := range len(starts) - 1 {
			switch start, last := starts[i], starts[i+1]-1; {
			case !slices.Equal(got[start:last], want[start:last]):
				skipped++
			case got[last] != inOneLine(want[last]):
				t.Errorf("script %d: %q\n%s", first+i, commands[last], firstDifference(got[last], want[last]))
			default:
				if equal++; compileError.MatchString(want[last]) {
					rejected++
				}
			}
		}
	}
	t.Logf("%d of %d scripts match, %d of them with a syntax error; %d were skipped", equal, count, rejected, skipped)
	if skipped > 1+count/20 {
		t.Error("too many scripts were skipped")
	}
}

// inOneLine replaces the carriage returns within an error, as the store does. Redis quotes them from a malformed first line.
func inOneLine(response string) string {
	if response[0] != '-' {
		return response
	}
	return strings.ReplaceAll(strings.TrimSuffix(response, "\r\n"), "\r", " ") + "\r\n"
}

var compileError = regexp.MustCompile(`Error compiling| near '|has more than|syntax levels`)

func TestRandomScriptsMutated(t *testing.T) {
	g := readGrammar(t)
	compareWithRedis(t, 4, func(number int, r *rand.Rand) [][]string {
		source := string(g.draw(number).source)
		if r.IntN(2) == 0 {
			source = insertLineBreaks(r, source)
		}
		for range 1 + r.IntN(4)/3 {
			source = mutate(r, source)
		}
		return [][]string{compileOnly(r, source)}
	})
}

// TestRandomScriptsOverManyLines compares the line numbers in runtime errors. It first runs each script unmodified, and skips those
// that already differ, which TestRandomScriptsWithRedis covers.
func TestRandomScriptsOverManyLines(t *testing.T) {
	g := readGrammar(t)
	compareWithRedis(t, 5, func(number int, r *rand.Rand) [][]string {
		plain, fill := g.draw(number).command(), []string{"eval", "math.randomseed(1) " + fillScript, "0"}
		long := slices.Clone(plain)
		long[1] = insertLineBreaks(r, plain[1])
		return [][]string{{"flushall"}, fill, plain, {"flushall"}, fill, long}
	})
}

func TestRandomScriptsWithMutatedHeaders(t *testing.T) {
	headers := []string{"#!lua", "#!lua flags=no-writes,allow-oom", `#!lua "flags=" flags='no-cluster'`, "#!lua name=a", `#!LUA NAME="\x61\b"`,
		`#!lua 'name=a\'b'`}
	compareWithRedis(t, 10, func(_ int, r *rand.Rand) [][]string {
		source := mutate(r, mutate(r, pickOne(r, headers)+pickOne(r, lineEnds))) + pickOne(r, []string{"", "return", "return +"})
		if r.IntN(2) == 0 || mayQuoteLineEnd.MatchString(strings.ReplaceAll(source, `\x61`, "")) {
			return [][]string{{"script", "load", source}}
		}
		return [][]string{{"function", "load", source}}
	})
}

// TestRandomScriptsAtLimits compiles scripts that come close to a limit of Lua, from either side.
func TestRandomScriptsAtLimits(t *testing.T) {
	compareWithRedis(t, 10, func(_ int, r *rand.Rand) [][]string {
		source := nearLimit(r)
		if r.IntN(2) == 0 {
			source = insertLineBreaks(r, source)
		}
		return [][]string{compileOnly(r, source)}
	})
}

func nearLimit(r *rand.Rand) string {
	near := func(limit int) int { return limit - 8 + r.IntN(11) }
	shapes := []string{"_", "(_)", "f(_)", "f(1, _)", "a:m(_)", "{_}", "{1, x = _}", "{[_] = a}", "-_", "not _", "a .. _", "x ^ _", "x + _",
		"a == _", "x and _", "x[_]", "a[_].y", "f{a, _}", "(function(...) return _ end)"}
	nested := func(levels int) string {
		e := pickOne(r, []string{"1", "a", "x", "x.y", "'s'", "...", "f()"})
		for range levels {
			e = strings.Replace(pickOne(r, shapes), "_", " "+e, 1)
		}
		return e
	}
	statement := strings.Replace(pickOne(r, []string{"return _", "local b, c = _", "x.y, a[x] = _", "f(_)", "a:m(_)", "for i, j in _ do end",
		"for i = 1, f(_) do local k end", "local function g(p, ...) return _ end", "function a:m(p) local q = _ end"}), "_", "%s", 1)
	switch r.IntN(5) {
	case 0:
		return "local a " + fmt.Sprintf(statement, nested(140+r.IntN(50)))
	case 1:
		return fmt.Sprintf("local a, %s "+statement, numbered("v", near(200)), nested(1))
	case 2:
		return fmt.Sprintf("local a, %s local function h(...) "+statement+" end", numbered("v", 70), "function() return "+numbered("v", near(64))+" end")
	case 3:
		return "local a " + strings.Repeat("do ", 100) + strings.Repeat("a, ", near(100)) + "a = 1" + strings.Repeat(" end", 100)
	}
	values := slices.Repeat([]string{nested(0)}, near(148))
	return fmt.Sprintf("local a, %s "+statement, numbered("v", 100), strings.Join(append(values, nested(r.IntN(4))), ", "))
}

// numbered returns a list of different names.
func numbered(prefix string, count int) string {
	names := make([]string, count)
	for i := range names {
		names[i] = prefix + strconv.Itoa(i)
	}
	return strings.Join(names, ", ")
}
