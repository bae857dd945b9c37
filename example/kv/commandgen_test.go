package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

// forms has the command templates for each value type. Capital letters are random arguments: key K, field or member F, string V,
// integer N, float X, index I, pattern P, duration D, timestamp T, score S, weight W, score bound B, member bound M, key L of a sorted
// set with equal scores, bit offset O, BITFIELD encoding E and value U, and string Q from a small alphabet. Streams use key Y, entry
// ID J, new ID A, ID bound R, group G and consumer C. Brackets mark optional parts, parentheses mark alternatives, and + repeats the
// preceding part.
var forms = map[string]string{
	"strings": `
		set K V; set K V; set K N; set K V [(nx|xx)] [get] [(ex D|px 90000|exat T|pxat 4102444800000|keepttl)]
		setnx K V; setex K D V; psetex K 90000 V; getset K V; getdel K; getex K [(ex D|px 90000|exat T|persist)]
		mset (K V)+; mset K V K; msetnx (K V)+; append K V; setrange K I V; get K; get K; mget K+; strlen K
		getrange K I I; substr K I I; incr K; decr K; incrby K N; decrby K N; incrbyfloat K X`,
	"keys": `
		set K V; set K N; set K V exat T; expireat K T; expireat K T (nx|xx|gt|lt) [(nx|xx|gt|lt)]
		pexpireat K 4102444800123; expire K (0|-1|x|9223372036854775807); expire K 60 ch; persist K; persist K
		expiretime K; pexpiretime K; del K+; unlink K; exists K+; touch K+; type K; rename K K; renamenx K K
		copy K K [replace]; keys P; scan 0 count 1000 [match P] [type (string|hash|x)]; scan x
		scan 0 count (0|-1|x|100); scan 0 (match|x); flushdb x`,
	"hashes": `
		hset K (F V)+; hset K (F V)+; hset K (F V)+; hset K F; hmset K (F V)+; hsetnx K F V; hdel K F+
		hincrby K F N; hincrbyfloat K F X; hget K F; hmget K F+; hgetall K; hkeys K; hvals K; hlen K
		hexists K F; hstrlen K F; hscan K 0 count 1000 [match P]; hscan K x; hscan K 0 (x|count 0); set K V
		del K; type K; rename K K; copy K K; expire K 90; persist K; dbsize
		hrandfield K (0|x|100|100 withvalues|0 x|-9223372036854775808|-4611686018427387904 withvalues)`,
	"sets": `
		sadd K F+; sadd K F+; sadd K F+; sadd K F+; sadd K F+; srem K F+; smove K K F; sismember K F
		smismember K F+; smembers K; scard K; sscan K 0 count 1000 [match P]; sinter K+; sunion K+; sdiff K+
		sinterstore K K+; sunionstore K K+; sdiffstore K K+; sintercard (1|2|3|0|x) K+ [limit N]
		spop K (0|-1|x|100); spop K x 2; srandmember K (0|x|100); srandmember K x x; set K V; del K; type K
		rename K K; copy K K replace; dbsize`,
	"lists": `
		rpush K F+; rpush K F+; rpush K F+; lpush K F+; lpush K F+; lpushx K F; rpushx K F+; lpop K; rpop K
		lpop K N; rpop K N; lpop K 1 1; lset K I F; lset K I F; linsert K (before|after|x) F F
		linsert K (before|after) F F; lrem K N F; lrem K (0|1|-1|2|-2) F; ltrim K I I
		lmove K K (left|right|x) (left|right); rpoplpush K K; lmpop (1|2|3|0|x) K+ (left|right) [count N]
		llen K; lindex K I; lrange K I I; lrange K 0 -1; lrange K 0 -1
		lpos K F [rank (1|x|0)] [count N] [maxlen N]; lpos K F [rank (1|-1|2|-2)] [count (0|2)] [maxlen 3]
		set K V; del K; type K; rename K K; copy K K; dbsize`,
	"bits": `
		set K V; set K V; setbit K O (0|1); setbit K O (0|1|1|2|x|01); getbit K O; get K; del K; rpush K F; expire K 90; persist K
		bitcount K; bitcount K I I [(bit|byte|x)]; bitcount K (I|O) (I|O) bit; bitcount K I; bitpos K (0|1|2|x)
		bitpos K (0|1) I [I [(bit|byte|x)]]; bitpos K (0|1) (I|O) (I|O) bit; bitop (and|or|xor|not|x) K K+; bitop not K K
		bitfield K ([overflow (wrap|sat|fail)] (get E O|set E O U|incrby E O N))+; bitfield K [overflow x]
		bitfield K overflow (wrap|sat|fail) (set E 0 U|incrby E #1 N); bitfield K overflow (sat|fail) (set E 0 U incrby E 0 N)
		bitfield_ro K (get E O)+; bitfield_ro K set u8 0 1; bitfield K get (u64|i65|i0|x|u) 0`,
	"lcs": `
		set K V; set K Q; set K Q; append K Q; del K; rpush K F; lcs K K; lcs K K len; lcs K K idx
		lcs K K [len] [idx] [minmatchlen N] [withmatchlen]; lcs K K idx minmatchlen 2 withmatchlen`,
	"sort": `
		rpush K (1|2|3|10|-1|2.5|1e1)+; rpush K (1|2|3|10)+; rpush K F; sadd s (1|2|3|10|-1|2.5)+; zadd z (S (1|2|3|10))+; del K; del K
		set (w1|w2|w3|w10) (S|V); hset (h1|h2|h3) (f|g) S; del (w1|w2|w3|w10|h1); set K V; lrange K 0 -1; expire K 90; persist K
		(sort|sort_ro) (K|s|z) [limit I I] [(asc|desc)] [alpha] [(get (#|w*|h*->f|h*->|h*|w*->f|x))+] [store K]
		sort (K|s|z) by (w*|h*->f) [desc] [get #] [get w*] [store K]; sort K by (w*|h*->g) alpha [desc] [store K]
		sort (K|z) by nosort [desc] [limit I I] [get w*] [store K]; sort s store K by nosort [desc]; sort K (get|by) store`,
	"hyperloglog": `
		pfadd K [F+]; pfadd K V+; pfadd K (Q N)+; pfcount K; pfcount K+; pfmerge K+; del K; del K; type K; expire K 90; persist K
		(set h V|rpush h F|del h); (pfadd h F|pfcount h K|pfmerge K h)`,
	"waits": `
		rpush K F+; rpush K F+; rpush K F+; zadd K (S F)+; zadd K (S F)+; (blpop|brpop) K+ 0.01; (bzpopmin|bzpopmax) K+ 0.01
		blmove K K (left|right|x) (left|right) 0.01; brpoplpush K K 0.01; (blpop|bzpopmin) K (-1|x|0.01)
		blmpop 0.01 (1|2|0|x) K+ (left|right) [count N]; blmpop (0.01|x|-1) 2 K K (left|right) [count 2]
		bzmpop 0.01 (1|2|0|x) K+ (min|max|x) [count N]; bzmpop (0.01|x|-1) 2 K K (min|max) [count 2]
		lrange K 0 -1; zrange K 0 -1; set K V; del K; del K; rename K K`,
	"streams": `
		xadd Y A F V; xadd Y A F V; xadd Y A (F V)+; xadd Y A (F V)+; xadd Y J F V; xadd Y [nomkstream] J F [V]
		xadd Y (maxlen [(=|~)] (0|3|5|-1|x)|minid [=] J) [nomkstream] A F V; xadd Y [maxlen (~ 0|9)] [minid 0] limit N A F V
		xtrim Y (maxlen [(=|~)] (0|2|4|N)|minid [=] J|minid ~ (0|99)|x 1); xtrim Y [maxlen [~] 0] limit N; xdel Y J+; xdel Y J+
		xsetid Y J [entriesadded (0|5|50|-1|x)] [maxdeletedid J]; xlen Y; xrange Y - +; (xrange|xrevrange) Y R R [count N]
		xrevrange Y + R [count 2]; xrange Y R + [count 2]; xread [count N] [block (1|-1|x)] streams Y (J|0|$|>)
		xread [count 1] streams Y Y (J|0|$) (J|0); xread (noack|group G C|x) streams Y 0; xinfo stream Y [full [count N]]
		(del Y|set b V|type Y|rename Y Y|copy Y Y replace|scan 0 count 1000 type stream|exists Y)`,
	"streamgroups": `
		xadd Y A F V; xadd Y A F V; xadd Y A F V; xadd Y A F V; xdel Y J+; xtrim Y maxlen (0|3|5|9)
		xgroup create Y G (0|$|J) mkstream; xgroup create Y G (0|$|J) [entriesread (0|2|-1|-2|x)]
		(xgroup setid Y G (0|$|J|-) [entriesread (1|-1)]|xgroup destroy Y G|xsetid Y J [entriesadded 50] [maxdeletedid J])
		xgroup (createconsumer|delconsumer) Y G C; xreadgroup group G C [count (1|2)] streams Y >; xreadgroup group G C streams Y >
		xreadgroup group G C [count N] [block 1] [noack] streams Y (>|0|J|$); xreadgroup [group G C] count 1 streams Y Y (>|0) (>|0)
		xack Y G J+; xpending Y G; xpending Y G [idle (0|5000000|x)] (- +|R R) (10|N) [C]; xclaim Y G C (0|0|5000000|x) J+ [justid]
		xclaim Y G C 0 J+ [(idle (9000000|-5|x)|time (1|-1|x))] [retrycount (0|7|-1)] [force] [justid] [lastid J]
		xautoclaim Y G C (0|0|5000000|x) (0|R) [count (1|2|N)] [justid]; xinfo groups Y; xinfo groups Y; xinfo consumers Y G
		xinfo stream Y full [count (0|1)]; (del Y|del b|set b V|rename Y Y|copy Y Y replace|xlen Y|xlen Y)`,
	"sortedsets": `
		zadd K (S F)+; zadd K (S F)+; zadd K (S F)+; zadd K (S F)+
		zadd K [(nx|xx)] [(gt|lt)] [ch] [incr] S F; zadd K (nx|xx|gt|lt|ch) (S F)+; zadd K F; zincrby K S F; zrem K F+
		zscore K F; zmscore K F+; zcard K; zrank K F; zrevrank K F; zscan K 0 count 1000 [match P]
		zrandmember K (0|x|100|100 withscores|0 x); zrange K I I [rev] [withscores]; zrange K 0 -1 withscores
		zrange K B B byscore [rev] [limit I I] [withscores]; zrange K I I (limit 0 1|bylex|x|rev limit 0 -1)
		zrevrange K I I [withscores]; zrangebyscore K B B [withscores] [limit I I]
		zrevrangebyscore K B B [withscores] [limit I I]; zcount K B B; zremrangebyrank K I I; zremrangebyscore K B B
		zrangestore K K I I [rev]; zrangestore K K B B byscore [rev] [limit 0 2] [withscores]
		zadd L (0 F)+; zadd L (0 F)+; zadd L (0 F)+; zrange L M M bylex [rev] [limit I I] [withscores]
		zrangebylex L M M [limit I I]; zrevrangebylex L M M [limit I I]; zlexcount L M M; zremrangebylex L M M
		zpopmin K [(0|1|2|-1|x)]; zpopmax K [(0|1|2|-1|x)]; zmpop (1|2|3|0|x) K+ (min|max|x) [count N]
		sadd K F+; set K V; del K; type K; rename K K; copy K K; dbsize
		(zunion|zinter|zdiff) (1|2) K K [withscores]; (zunion|zinter) 2 K K weights W W [withscores]
		(zunion|zinter) 2 K K [aggregate (sum|min|max|x)] [withscores]; zintercard (1|2|0|x) K K [limit N]
		(zunionstore|zinterstore|zdiffstore) K (1|2|3|0|x) K K; (zunionstore|zinterstore) K 2 K K weights W W
		(zunionstore|zinterstore) K 2 K K aggregate (min|max) withscores`,
}

// drawn has the templates of commands whose responses are random.
var drawn = map[string]string{
	"strings": "randomkey", "keys": "randomkey; scan 0 count N; expire K D; expire K D (nx|gt); ttl K; pttl K",
	"hashes":  "hrandfield K [(N|N withvalues|2 withvalues|-3 withvalues)]; hscan K 0 count 2",
	"sets":    "spop K; spop K [(1|2|3)]; srandmember K [N]; srandmember K [(2|-3)]; sscan K 0 count 2",
	"lists":   "randomkey",
	"waits":   "randomkey",
	"streams": "xadd Y * F V", "streamgroups": "xadd Y * F V; xautoclaim Y G C (1|100) 0; xpending Y G idle 100 - + 10",
	"sortedsets": "zrandmember K [N]; zrandmember K (2|-3) [withscores]; zscan K 0 count 2; zadd K 0.1 F",
}

// drawOf returns a random command from the templates. It uses few names, so that commands interact. Occasionally it drops words or
// adds an extra one.
func drawOf(r *rand.Rand, forms string) []string {
	lines := strings.FieldsFunc(forms, func(c rune) bool { return c == ';' || c == '\n' })
	form := ""
	for strings.TrimSpace(form) == "" {
		form = lines[r.IntN(len(lines))]
	}
	d := drawer{r, form}
	words := d.words("")
	if r.IntN(50) == 0 {
		words = append(words, "x")
	}
	if r.IntN(50) == 0 {
		words = words[:1+r.IntN(len(words))]
	}
	return words
}

// drawer expands a template.
type drawer struct {
	*rand.Rand
	rest string
}

// words expands the template up to one of the bytes in end.
func (d *drawer) words(end string) (words []string) {
	for {
		d.rest = strings.TrimLeft(d.rest, " \t")
		if d.rest == "" || strings.IndexByte(end, d.rest[0]) >= 0 {
			return words
		}
		before := d.rest
		words = append(words, d.part()...)
		for strings.HasPrefix(d.rest, "+") {
			after := d.rest[1:]
			for d.IntN(2) == 0 {
				d.rest = before
				words = append(words, d.part()...)
			}
			d.rest = after
		}
	}
}

// part expands one word, alternative or optional part.
func (d *drawer) part() []string {
	switch d.rest[0] {
	case '[':
		d.rest = d.rest[1:]
		words := d.words("]")
		d.rest = d.rest[1:]
		if d.IntN(2) == 0 {
			return nil
		}
		return words
	case '(':
		var choices [][]string
		for d.rest[0] != ')' {
			d.rest = d.rest[1:]
			choices = append(choices, d.words("|)"))
		}
		d.rest = d.rest[1:]
		return choices[d.IntN(len(choices))]
	}
	size := strings.IndexAny(d.rest+" ", " \t[]()|+")
	word := d.rest[:size]
	d.rest = d.rest[size:]
	return []string{d.argument(word)}
}

func (d *drawer) argument(word string) string {
	one := func(of ...string) string { return of[d.IntN(len(of))] }
	switch word {
	case "K":
		return one("a", "b", "c", "d", "key:1", "key:2")
	case "F":
		return one("a", "b", "c", "d", "e", "f", "g", "", "1", "2", "10")
	case "V":
		return one("", "x", "hello", "world", "10", "-7", "3.5", "9223372036854775807", "a b\r\n\x00\xff", "01", " 1", "1e3")
	case "N":
		return one("0", "1", "2", "3", "-1", "-5", "100", "9223372036854775807", "-9223372036854775808",
			"9223372036854775808", "x", "", "1.5")
	case "X":
		return one("0", "1", "0.1", "0.2", "-0.3", "10.5", "3.0e3", "1e-5", "-1e20", "5.", ".5", "+7", "1e17", "inf", "-inf",
			"nan", "x", "", " 1")
	case "I":
		return one("0", "1", "2", "3", "-1", "-2", "-3", "5", "-100", "100", "x")
	case "P":
		return one("*", "a", "key:*", "?", "[a-c]", "[^a]", "k*:[12]", `\a`, "*1", "", "[", "[c-a]*")
	case "D":
		return one("60", "90", "1000", "0", "-1", "x", "9223372036854775807")
	case "O":
		return one("0", "1", "5", "7", "8", "9", "15", "23", "63", "100", "#0", "#1", "#3", "-1", "-9", "x", "4294967296")
	case "E":
		return one("u1", "i1", "u2", "i3", "u8", "i8", "u13", "i32", "u62", "u63", "i63", "i64")
	case "U": // none of the lowest integers, which Redis saturates to the highest value of a signed field
		return one("0", "1", "3", "-1", "-5", "127", "128", "-129", "9223372036854775807", "-4611686018427387904", "x")
	case "Q":
		return one("ab", "ba", "abcab", "cabba", "bcbcaab", "aaaa", "abcabcabc", "c")
	case "L":
		return one("lex:1", "lex:2")
	case "Y":
		return one("s", "s", "s", "t", "b")
	case "J":
		return one("1", "1-1", "2", "2-1", "3", "3", "3-1", "3-1", "3-2", "3-2", "3-3", "3-4", "3-5", "03-6", "0", "x", "-", "3-")
	case "A":
		return one("0-*", "1-*", "2-*", "3-*", "3-*", "3-*", "3-*", "3-*")
	case "R":
		return one("-", "+", "0", "2", "3", "3-2", "(2", "(3-1", "(0-0", "(18446744073709551615-18446744073709551615", "(-", "(", "x")
	case "G":
		return one("g", "g", "g", "h")
	case "C":
		return one("ann", "bob", "")
	case "S":
		return one("0", "1", "2", "2", "3", "2.5", "-1", "1000", "0.25", "inf", "-inf", "nan", "x", "1e3")
	case "W":
		return one("1", "2", "0.5", "3", "inf", "x")
	case "B":
		return one("0", "1", "(1", "2", "(2", "2.5", "-1", "(0.25", "-inf", "+inf", "inf", "(inf", "x", "")
	case "M":
		return one("-", "+", "-", "+", "[a", "(a", "[c", "(c", "[f", "(f", "[", "(1", "x", "")
	case "T":
		return one("4102444800", "4102444801", "4102444900", "1", "-1", "0", "x", "9223372036854775807")
	}
	if strings.ToLower(word) != word {
		panic(fmt.Sprintf("no argument %s", word))
	}
	return word
}
