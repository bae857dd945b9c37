package main

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// A syntaxCase is a command and Redis's response, without the length prefix and the trailing CRLF.
type syntaxCase struct {
	command []string
	want    string
}

// TestSyntax expects the responses of Redis 7.0.15. With -kv.redis it also checks them against that server.
func TestSyntax(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 1, "")
	c.StartAll()
	c.Ready()
	servers := map[string]string{"the store": c.Nodes[0].Client}
	if *redis != "" {
		servers["Redis"] = *redis
	}
	var cases []syntaxCase
	for _, c := range append(syntaxErrors(), overLimits()...) {
		cases = append(cases, syntaxCase{[]string{"script", "load", c[0]}, "-ERR Error compiling script (new function): user_script:" + c[1]})
	}
	for _, c := range acceptedScripts() {
		cases = append(cases, syntaxCase{[]string{"eval", c[0], "0"}, c[1]})
	}
	for _, c := range failingLines() {
		cases = append(cases, syntaxCase{[]string{"eval", "return select(2, pcall(loadstring(ARGV[1], '='))):match('%d+')", "0", c[0]}, c[1]})
	}
	for name, address := range servers {
		conn := dialRaw(t, address)
		for _, c := range append(cases, loaderCases()...) {
			got := strings.TrimSuffix(conn.pipeline(t, [][]string{c.command})[0], "\r\n")
			if got[0] == '$' {
				_, got, _ = strings.Cut(got, "\r\n")
			}
			if got != c.want {
				t.Errorf("%.200q: %s returned\n     %.300q\nwant %.300q", c.command, name, got, c.want)
			}
		}
	}
}

func syntaxErrors() [][2]string {
	long := strings.Repeat("x", 5000)
	return [][2]string{
		{"return 1 +", "1: unexpected symbol near '<eof>'"},
		{"x", "1: '=' expected near '<eof>'"},
		{"goto done", "1: '=' expected near 'done'"},
		{"::done::", "1: unexpected symbol near ':'"},
		{"f() = 1", "1: unexpected symbol near '='"},
		{"a, f() = 1", "1: syntax error near '='"},
		{"(a) = 1", "1: syntax error near '='"},
		{"(f())", "1: syntax error near '<eof>'"},
		{"local a;;", "1: unexpected symbol near ';'"},
		{"local 1", "1: '<name>' expected near '1'"},
		{"return 1 return 2", "1: '<eof>' expected near 'return'"},
		{"return 1 != 2", "1: '<eof>' expected near '!'"},
		{"if a then", "1: 'end' expected near '<eof>'"},
		{"if a then\nelse\nelse", "3: 'end' expected (to close 'if' at line 1) near 'else'"},
		{"repeat\r\n\n\r\r\rend", "5: 'until' expected (to close 'repeat' at line 1) near 'end'"},
		{"return {\n1 2}", "2: '}' expected (to close '{' at line 1) near '2'"},
		{"return function\n()\n", "3: 'end' expected (to close 'function' at line 2) near '<eof>'"},
		{"for i do end", "1: '=' or 'in' expected near 'do'"},
		{"for i = 1 do end", "1: ',' expected near 'do'"},
		{"function f(a,) end", "1: <name> or '...' expected near ')'"},
		{"function f(..., a) end", "1: ')' expected near ','"},
		{"a:b.c()", "1: function arguments expected near '.'"},
		{"f\n(1)", "2: ambiguous syntax (function call x new statement) near '('"},
		{"function f() return ... end", "1: cannot use '...' outside a vararg function near '...'"},
		{"while a do f(function() break end) end", "1: no loop to break near 'end'"},
		{"while a do break f() end", "1: 'end' expected near 'f'"},
		{"return 3x", "1: malformed number near '3x'"},
		{"return 1..2", "1: malformed number near '1..2'"},
		{"return 1e+", "1: malformed number near '1e+'"},
		{"return 0x", "1: malformed number near '0x'"},
		{`return 'a\65\256'`, "1: escape sequence too large near ''aA'"},
		{"return 'a\\\nb\nc'", "2: unfinished string near ''a b'"},
		{`return "a\`, "1: unfinished string near '<eof>'"},
		{"return [=[\n]]", "2: unfinished long string near '<eof>'"},
		{"--[[\n", "2: unfinished long comment near '<eof>'"},
		{"return [==x", "1: invalid long string delimiter near '[=='"},
		{"local [[\r\na]]", "2: '<name>' expected near '[[a]]'"},
		{"return 1 " + long, "1: '<eof>' expected near '" + long + "'"},
		{"return \x00", "1: unexpected symbol"},
		{"local 'a\x00b'", "1: '<name>' expected near ''a'"},
		{"\x1bLua", "1: unexpected symbol near 'char(27)'"},
		{"return é", "1: unexpected symbol near '\xc3'"},
		{"#lua\nreturn 1", "1: unexpected symbol near '#'"},
		{"#!lua\r\n\rend", "2: '<eof>' expected near 'end'"},
	}
}

// The following functions generate scripts that reach Lua's limits.
func inParens(n int) string {
	return "return " + strings.Repeat("(", n) + "1" + strings.Repeat(")", n)
}
func withLocals(n int) string    { return "local " + numbered("v", n) + " " }
func withTargets(n int) string   { return "local a " + strings.Repeat("a, ", n-1) + "a = 1" }
func withArguments(n int) string { return "return select('#'" + strings.Repeat(", 1", n-1) + ")" }
func withUpvalues(n int) string {
	return withLocals(n) + "\nlocal function f()\nreturn function() return " + numbered("v", n) + " end end"
}

func overLimits() [][2]string {
	return [][2]string{
		{inParens(199), "1: chunk has too many syntax levels"},
		{strings.Repeat("{", 1<<20), "1: unexpected symbol near '{'"},
		{strings.Repeat("do ", 1<<18), "1: chunk has too many syntax levels"},
		{"return ''" + strings.Repeat("..''", 199), "1: chunk has too many syntax levels"},
		{withLocals(201), "1: main function has more than 200 local variables"},
		{withLocals(197) + "for i = 1, 2 do end", "1: main function has more than 200 local variables"},
		{"\nfunction f(" + numbered("v", 200) + ", ...) end", "2: function at line 2 has more than 200 local variables"},
		{withUpvalues(61), "3: function at line 2 has more than 60 upvalues"},
		{withTargets(201), "1: main function has more than 199 variables in assignment"},
		{withArguments(249), "1: function or expression too complex near '<eof>'"},
		{"f(" + strings.Repeat("1, ", 248) + "-x)", "1: function or expression too complex near ')'"},
		{"f(" + strings.Repeat("1, ", 248) + "not x and y)", "1: function or expression too complex near 'and'"},
		{withLocals(100) + withArguments(200), "1: function or expression too complex near '1'"},
	}
}

func acceptedScripts() [][2]string {
	return [][2]string{
		{"local goto = 1 return goto", ":1"},
		{`return '\255\0659\x41\z\
'`, "\xffA9x41z\n"},
		{"return [[\n\ra\r\nb\r\rc]] .. [==[]]]=]]==]", "a\nb\n\nc]]]=]"},
		{"--[[ [[ ]] return [[a[[b]] --[=x", "a[[b"},
		{"return\v0x1p4\f+ .5e1 + 3. + 0XA;", ":34"},
		{"return 1\x00+2 .\x00'a\x00'", "1a\x00"},
		{"return #{type\n(1)}", ":1"},
		{"return tostring(-2 ^ 2 ^ -1 * 0 + 1 .. 2 == '12' and not nil == true)", "true"},
		{"#!lua 'flags=no-writes' \"flags=\\x6eo-cluster\"\nreturn 1", ":1"},
		{inParens(198), ":1"},
		{withLocals(200) + "return 1", ":1"},
		{withLocals(196) + "for i = 1, 2 do return i end", ":1"},
		{withUpvalues(60) + " return 1", ":1"},
		{withTargets(200) + " return a", ":1"},
		{withArguments(248), ":247"},
		{"return #{" + strings.Repeat("1, ", 1000) + "}", ":1000"},
		{"local a = 1 return a" + strings.Repeat(" + a", 5000), ":5001"},
		{"local t = {} t.t = t return #t" + strings.Repeat(".t", 5000), ":0"},
	}
}

// failingLines returns scripts that fail when they run, and the line that the error reports.
func failingLines() [][2]string {
	return [][2]string{
		{"return {}\n+\n(\n1\n)\n", "5"},
		{"return 1 <\n[[\n]]\n", "3"},
		{"return {} ..\n(1 ..\n2\n)", "3"},
		{"return -\n{\n}", "3"},
		{"local a return a\n.\nb\n", "3"},
		{"local a return a.b\n+\n1", "2"},
		{"local a return a.b\n,\n1", "2"},
		{"local a type(a.b\n)\n", "2"},
		{"local a return {a.b\n,\n}", "3"},
		{"local a return {x = a.b\n}", "1"},
		{"local a a\n:\nb(\n)", "3"},
		{"local a a(\n1\n)", "1"},
		{"local a a[[\n]]\n", "2"},
		{"local a a.b =\n1,\n2\n", "3"},
		{"local a\nfunction\na.b()\nend", "2"},
		{"return {\n[nil] =\n1\n, 2}", "3"},
		{"for i = {},\n1\ndo\nend", "3"},
		{"for i in\n1,\n2 do\nend", "2"},
	}
}

func loaderCases() []syntaxCase {
	loadstring := func(source, name string) []string {
		return []string{"eval", "local f, e = loadstring(ARGV[1], ARGV[2]) return e or select(2, pcall(f))", "0", source, name}
	}
	name := strings.Repeat("0123456789", 10)
	return []syntaxCase{
		{[]string{"eval", "end", "0"}, "-ERR Error compiling script (new function): user_script:1: '<eof>' expected near 'end'"},
		{[]string{"function", "load", "#!lua name=a\nx"}, "-ERR Error compiling function: user_function:2: '=' expected near '<eof>'"},
		{[]string{"function", "load", "#!lua name='a\n"}, "-ERR Invalid library metadata"},
		{[]string{"script", "load", "#!lua 'flags='x\n"}, "-ERR Invalid engine in script shebang"},
		{[]string{"script", "load", "#!lua\x00\n"}, "-ERR Invalid script shebang"},
		{loadstring("#!lua\n", "a\nb"), `[string "a..."]:1: unexpected symbol near '#'`},
		{loadstring("?", name), `[string "` + name[:63] + `..."]:1: unexpected symbol near '?'`},
		{loadstring("?", "="+name), name[:79] + ":1: unexpected symbol near '?'"},
		{loadstring("?", "@"+name), "..." + name[28:] + ":1: unexpected symbol near '?'"},
		{loadstring("error('x')", "@"+name), "..." + name[48:] + ":1: x"},
		{loadstring(inParens(197), "="), ":1"},
		{loadstring(inParens(198), "="), ":1: chunk has too many syntax levels"},
		{[]string{"eval", "local t = {'', 'return', ' 1 +'} return select(2, load(function() return table.remove(t, 1) end))", "0"},
			"(load):1: unexpected symbol near '<eof>'"},
		{[]string{"eval", "return select(2, pcall(function() return (select(2, load(function() return {} end))) end))", "0"},
			"user_script:1: reader function must return a string"},
	}
}
