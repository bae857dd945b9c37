package resp

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
)

const testBytesMax = 1000

// feed passes the stream to a parser in chunks of step bytes, like a connection, and returns the commands. A skipped command is
// represented by its error.
func feed(stream string, step int) (commands [][]string, err error) {
	p := NewParser(testBytesMax)
	var buffer []byte
	for len(stream) > 0 {
		n := min(step, len(stream))
		buffer = append(buffer, stream[:n]...)
		stream = stream[n:]
		for {
			words, size, err := p.Next(buffer)
			if _, isFatal := err.(ProtocolError); isFatal {
				return commands, err
			}
			if err != nil {
				commands = append(commands, []string{err.Error()})
			}
			if size == 0 {
				break
			}
			if len(words) > 0 {
				commands = append(commands, texts(words))
			}
			buffer = buffer[size:]
		}
	}
	return commands, nil
}

func texts(words [][]byte) (texts []string) {
	for _, w := range words {
		texts = append(texts, string(w))
	}
	return texts
}

func TestCommands(t *testing.T) {
	big := strings.Repeat("b", testBytesMax-3)
	tooLarge := []string{ErrTooLarge.Error()}
	tests := []struct {
		name, stream string
		want         [][]string
	}{
		{"array", "*1\r\n$4\r\nincr\r\n", [][]string{{"incr"}}},
		{"two arrays", "*2\r\n$3\r\nget\r\n$1\r\na\r\n*1\r\n$4\r\nping\r\n", [][]string{{"get", "a"}, {"ping"}}},
		{"binary word", "*2\r\n$3\r\nget\r\n$4\r\n\r\n*1\r\n", [][]string{{"get", "\r\n*1"}}},
		{"empty word", "*2\r\n$3\r\nget\r\n$0\r\n\r\n", [][]string{{"get", ""}}},
		{"line with CR", "incr\r\n", [][]string{{"incr"}}},
		{"line without CR", "incr\n", [][]string{{"incr"}}},
		{"line with words", "set  a 1\r\n", [][]string{{"set", "a", "1"}}},
		{"line with quotes", `set a "b c"` + "\r\n", [][]string{{"set", "a", "b c"}}},
		{"empty lines", "\r\n\n\r\nincr\r\n", [][]string{{"incr"}}},
		{"empty array", "*0\r\n*-1\r\n*1\r\n$4\r\nincr\r\n", [][]string{{"incr"}}},
		{"array and line", "*1\r\n$1\r\na\r\nb\r\n", [][]string{{"a"}, {"b"}}},
		{"largest", fmt.Sprintf("*2\r\n$3\r\nget\r\n$%d\r\n%s\r\n", len(big), big), [][]string{{"get", big}}},
		{"unfinished", "*2\r\n$3\r\nget\r\n$5\r\nab", nil},
		{"leading zeros", "*01\r\n$0004\r\nincr\r\n", [][]string{{"incr"}}},
		{"too large word", fmt.Sprintf("*1\r\n$%d\r\n%s\r\nincr\r\n", testBytesMax+1, strings.Repeat("x", testBytesMax+1)),
			[][]string{tooLarge, {"incr"}}},
		{"total size too large", "*3\r\n$1\r\na\r\n$1000\r\n" + strings.Repeat("x", 1000) + "\r\n$2\r\n\r\n\r\nincr\r\n",
			[][]string{tooLarge, {"incr"}}},
		{"too many words", "*1001\r\n" + strings.Repeat("$0\r\n\r\n", 1001) + "incr\r\n", [][]string{tooLarge, {"incr"}}},
		{"too large and unfinished", "*2\r\n$2000\r\n" + strings.Repeat("x", 2000) + "\r\n$", nil},
	}
	for _, test := range tests {
		for _, step := range []int{1, 2, 3, 7, 1 << 20} {
			got, err := feed(test.stream, step)
			if err != nil || !reflect.DeepEqual(got, test.want) {
				t.Errorf("%s by %d bytes: got %.200q, %v; want %.200q", test.name, step, got, err, test.want)
			}
		}
	}
}

func TestProtocolErrors(t *testing.T) {
	const bulk, array = "invalid bulk length", "invalid multibulk length"
	tests := []struct{ name, stream, want string }{
		{"4 GiB word", "*2\r\n$3\r\nget\r\n$4294967296\r\n", bulk},
		{"word over 512 MiB", fmt.Sprintf("*1\r\n$%d\r\n", bulkBytesMax+1), bulk},
		{"negative word", "*1\r\n$-2\r\n", bulk},
		{"null word", "*1\r\n$-1\r\n", bulk},
		{"overflowing word", "*1\r\n$18446744073709551617\r\n", bulk},
		{"no number", "*1\r\n$x\r\n", bulk},
		{"no digits", "*1\r\n$\r\n", bulk},
		{"plus sign", "*1\r\n$+1\r\n", bulk},
		{"endless bulk header", "*1\r\n$" + strings.Repeat("0", 64), bulk},
		{"no CR in bulk header", "*1\r\n$1\n", bulk},
		{"word longer than declared", "*1\r\n$1\r\nabc\r\n", bulk},
		{"too many words", fmt.Sprintf("*%d\r\n", wordsMax+1), array},
		{"4 billion words", "*4294967296\r\n", array},
		{"no count", "*\r\n", array},
		{"count is not a number", "*x\r\n", array},
		{"endless array header", "*" + strings.Repeat("1", 64), array},
		{"integer instead of a bulk string", "*1\r\n:5\r\n", "expected '$', got ':'"},
		{"integer after an oversized bulk string", "*2\r\n$1001\r\n" + strings.Repeat("x", 1001) + "\r\n:5\r\n",
			"expected '$', got ':'"},
		{"bulk string outside an array", "$5 hello\r\n", "expected '*', got '$'"},
		{"endless line", strings.Repeat("x", testBytesMax+1), "too big inline request"},
		{"long line", strings.Repeat("x", testBytesMax+1) + "\n", "too big inline request"},
		{"open quote", "set a \"b\r\n", "unbalanced quotes in request"},
	}
	for _, test := range tests {
		for _, step := range []int{1, 5, 1 << 20} {
			commands, err := feed(test.stream, step)
			if err == nil || err.Error() != "ERR Protocol error: "+test.want || commands != nil {
				t.Errorf("%s by %d bytes: got %q, %v; want %q", test.name, step, commands, err, test.want)
			}
		}
	}
}

// A command far above the parser's limit is discarded as it arrives, without being buffered.
func TestOversizedCommandIsNotBuffered(t *testing.T) {
	p := NewParser(testBytesMax)
	if _, size, err := p.Next([]byte("*2\r\n$3\r\nset\r\n$50000000\r\nxxxx")); size == 0 || err != nil {
		t.Fatalf("Next(header) = %d, %v; want it consumed", size, err)
	}
	piece, left := make([]byte, 1000), 50_000_000-4
	for ; left > 0; left -= len(piece) {
		piece = piece[:min(len(piece), left)]
		if words, size, err := p.Next(piece); size != len(piece) || len(words) > 0 || err != nil {
			t.Fatalf("Next with %d bytes left = %d, %v; want the chunk consumed", left, size, err)
		}
	}
	if _, size, err := p.Next([]byte("\r\nget")); size != 2 || err != ErrTooLarge {
		t.Fatalf("Next(end) = %d, %v; want 2, ErrTooLarge", size, err)
	}
	if words, size, err := p.Next([]byte("get a\n")); size != 6 || len(words) != 2 || err != nil {
		t.Fatalf("Next(get a) = %q, %d, %v; want 2 words, 6, nil", words, size, err)
	}
}

// Skip discards a partially received command.
func TestSkip(t *testing.T) {
	p := NewParser(testBytesMax)
	cause := fmt.Errorf("no memory")
	if p.Skip(cause) {
		t.Error("Skip = true without a partial command, want false")
	}
	partial := []byte("*2\r\n$3\r\nget\r\n$4\r\nab")
	if _, size, err := p.Next(partial); size != 0 || err != nil {
		t.Fatalf("Next(partial) = %d, %v; want 0, nil", size, err)
	}
	if !p.Skip(cause) {
		t.Fatal("Skip = false, want true")
	}
	if _, size, err := p.Next(partial); size != len(partial) || err != nil {
		t.Fatalf("Next(partial) after Skip = %d, %v; want it consumed", size, err)
	}
	if _, size, err := p.Next([]byte("cd\r\nping\n")); size != 4 || err != cause {
		t.Fatalf("Next(end) = %d, %v; want 4 and the error passed to Skip", size, err)
	}
	if words, _, err := p.Next([]byte("ping\n")); len(words) != 1 || err != nil {
		t.Fatalf("Next(ping) = %q, %v; want 1 word, nil", words, err)
	}
}

// FuzzParser checks that the parser never panics, and that the result does not depend on how the stream is split into chunks.
func FuzzParser(f *testing.F) {
	f.Add("*2\r\n$3\r\nget\r\n$1\r\na\r\n", 3)
	f.Add("set a \"b c\"\r\n*-1\r\n\n$", 1)
	f.Add("*2\r\n$1001\r\n"+strings.Repeat("x", 1001)+"\r\n$1\r\na\r\nping\r\n", 7)
	f.Fuzz(checkChunking)
}

func checkChunking(t *testing.T, stream string, step int) {
	unsplit, unsplitErr := feed(stream, len(stream)+1)
	chunked, chunkedErr := feed(stream, max(1, step%100))
	if !reflect.DeepEqual(unsplit, chunked) || (unsplitErr == nil) != (chunkedErr == nil) {
		t.Fatalf("%q: unsplit %q, %v; chunked %q, %v", stream, unsplit, unsplitErr, chunked, chunkedErr)
	}
}

func TestGarbageNeverPanics(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	alphabet := []byte("*$-10129\r\n\"' xé{\x00\\")
	for range 50_000 {
		b := make([]byte, random.IntN(40))
		for i := range b {
			b[i] = alphabet[random.IntN(len(alphabet))]
		}
		checkChunking(t, string(b), 1+random.IntN(5))
	}
}

// TestCorruptCommands changes each byte of a stream in turn. Complete and fragmented commands take different code paths, which
// must agree.
func TestCorruptCommands(t *testing.T) {
	const stream = "*3\r\n$3\r\nset\r\n$0\r\n\r\n$000000010\r\n012\r\n56789\r\n*1\r\n$4\r\nping\r\n"
	for at := range len(stream) {
		for _, other := range []string{"", "*", "$", "-", "0", "1", "9", "99", "/", ":", "\r", "\n"} {
			checkChunking(t, stream[:at]+other+stream[at+1:], 1)
			checkChunking(t, stream[:at]+other+stream[at:], 1)
		}
	}
}

func BenchmarkParser(b *testing.B) {
	stream := []byte("*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000042\r\n$3\r\nxxx\r\n")
	p := NewParser(1 << 20)
	b.ReportAllocs()
	for b.Loop() {
		if _, size, err := p.Next(stream); size != len(stream) || err != nil {
			b.Fatal(size, err)
		}
	}
}
