package main

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A grammar holds the alternatives of each rule in testdata/scripts.grammar, each repeated according to its weight.
type grammar struct{ all, plain map[string][]string }

func readGrammar(t *testing.T) grammar {
	t.Helper()
	text, err := os.ReadFile("testdata/scripts.grammar")
	if err != nil {
		t.Fatal(err)
	}
	g, rule := grammar{map[string][]string{}, map[string][]string{}}, ""
	for line := range strings.Lines(string(text)) {
		if line[0] != '\t' {
			rule = strings.TrimSpace(line)
			continue
		}
		for alternative := range strings.SplitSeq(strings.TrimSpace(line), " ¦ ") {
			weight := 10
			if number, rest, ok := strings.Cut(alternative, "× "); ok {
				if weight, err = strconv.Atoi(number); err != nil {
					t.Fatal(rule, err)
				}
				alternative = rest
			}
			weighted := slices.Repeat([]string{strings.ReplaceAll(alternative, "¶", "\n")}, weight)
			if g.all[rule] = append(g.all[rule], weighted...); !strings.Contains(alternative, "«") {
				g.plain[rule] = append(g.plain[rule], weighted...)
			}
		}
	}
	return g
}

// A randomScript is generated from a grammar.
type randomScript struct {
	grammar
	*rand.Rand
	forms  string // templates for its commands
	source []byte
}

// draw returns the script with the given number.
func (g grammar) draw(number int) *randomScript {
	s := &randomScript{grammar: g, Rand: rand.New(rand.NewPCG(uint64(number), 37))}
	s.forms = forms[s.one(slices.Sorted(maps.Keys(forms)))]
	s.expand("script", 0)
	return s
}

func (s *randomScript) command() []string {
	return []string{"eval", string(s.source), "2", "a", "key:2", "12", "an argument"}
}

func (s *randomScript) one(of []string) string { return of[s.IntN(len(of))] }

func (s *randomScript) expand(rule string, depth int) {
	switch {
	case rule == "words" || rule == "unordered":
		s.addCommand(rule == "unordered")
		return
	case rule == "nothing":
		return
	case (rule == "num" || rule == "str" || rule == "tab") && s.IntN(40) == 0:
		rule = "any"
	}
	alternatives := s.all[rule]
	if depth > 5+s.IntN(8) && s.plain[rule] != nil {
		alternatives = s.plain[rule]
	}
	rest := s.one(alternatives)
	for rest != "" {
		plain, after, found := strings.Cut(rest, "«")
		if s.source = append(s.source, plain...); !found {
			return
		}
		rule, rest, _ = strings.Cut(after, "»")
		s.expand(rule, depth+1)
	}
}

func (s *randomScript) addCommand(isUnordered bool) {
	words := []string{"keys", "*"}
	for tries := 0; !isUnordered || tries < 20; tries++ {
		if drawn := drawOf(s.Rand, s.forms); !isRandom(drawn) && slices.Contains(unordered, drawn[0]) == isUnordered {
			words = drawn
			break
		}
	}
	// Redis returns members with equal weights in hash table order, which varies between runs. Sort the list key instead.
	if words[0] == "sort" && slices.Contains(words, "by") && slices.Contains(words, "alpha") && (words[1] == "d" || words[1] == "key:1") {
		words[1] = "c"
	}
	if strings.HasPrefix(words[0], "sort") {
		s.source = append(s.source, "redis.call('zadd', 'none', 'xx', 1, 'm') and "...) // see errno in the grammar
	}
	for i, word := range words {
		if i > 0 {
			s.source = append(s.source, ", "...)
		}
		if n, err := strconv.ParseInt(word, 10, 64); err == nil && s.IntN(2) == 0 {
			s.source = strconv.AppendInt(s.source, n, 10)
			continue
		}
		s.source = append(s.source, '"')
		for _, c := range []byte(word) {
			if isSpecial(rune(c)) || c == '\\' {
				s.source = fmt.Appendf(s.source, `\%03d`, c)
			} else {
				s.source = append(s.source, c)
			}
		}
		s.source = append(s.source, '"')
	}
}
